# docs/kubernetes.md is the manual. All objects are named after the release.

# Required. No image is published; build one and push it to your registry.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Three tolerate one failure, five tolerate two. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3

# An existing Secret; by default the release's name. Its keys are `password` and `peer-secret`, or with `tls`
# the files of a node's directory from `balsadb certs init --any-id`.
secret: ""
tls: false

# Three times the data plus 1 GiB. Kubernetes can't change these in an existing StatefulSet.
storage:
  size: 20Gi
  className: ""

# As in docs/sizing.md. Raise the memory together with `cache-bytes`, and for large commands.
resources:
  requests: {cpu: 2, memory: 1Gi}
  limits: {memory: 2Gi}

# Further flags of `balsadb serve`, such as {cache-bytes: 1GiB, maxmemory: db1=2gb}. The ports and the
# data directory are fixed.
settings: {}

# With OnDelete, a pod is upgraded only when you evict it.
updateStrategy: RollingUpdate
# Each pod gets a machine of its own. Turn this off only to try the chart on fewer machines.
antiAffinity: true
# DoNotSchedule leaves a pod pending rather than spread the pods unevenly over zones.
zoneSpread: ScheduleAnyway
nodeSelector: {}
tolerations: []

backup:
  # s3://BUCKET/PREFIX, or /backups with `claim`. Empty for no scheduled backups.
  to: ""
  every: 1h
  keep: 24
  # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_ENDPOINT_URL and the like.
  credentials: ""
  # An existing ReadWriteMany claim, which is mounted at /backups.
  claim: ""

# The backup file from which empty volumes are filled. It is read with backup.credentials or backup.claim.
restore: ""
# After the loss of a majority: {POD: TOKEN}, with the token that `balsadb recover` prints.
recover: {}

networkPolicy:
  enabled: true
  # Who may reach the client port and the HTTP port. Default: all pods of the namespace.
  clients:
    - podSelector: {}
  # Who else may reach the HTTP port. Default: Prometheus in any namespace.
  monitoring:
    - namespaceSelector: {}
      podSelector:
        matchLabels: {app.kubernetes.io/name: prometheus}

# Objects of the Prometheus operator. One copy of the alerts serves all releases.
monitoring:
  serviceMonitor: false
  alerts: false
  # The labels by which your Prometheus selects both, such as {release: kube-prometheus-stack}.
  labels: {}

proxy:
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}
