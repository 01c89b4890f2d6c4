# docs/kubernetes.md is the manual. Unknown values are refused.

# Required. No image is published; build one and push it to your registry. Also {repository, tag, digest}.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Objects are named RELEASE, or RELEASE-balsadb in a subchart. These make it RELEASE-NAME, or NAME.
# Another name is another cluster, with empty volumes.
nameOverride: ""
fullnameOverride: ""

# Three tolerate one failure, five tolerate two. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3

# Further Raft groups by name, such as {cache: {}}; see docs/shards-reference.md. Each may have its own `replicas`, `storage`,
# `resources`, `settings`, `nodeSelector` and `tolerations`, and a `parent` if its database is not in home.
shards: {}

# By default it is named like the other objects. Its keys are `password` and `peer-secret`, and with `tls` the
# files of a node's directory from `balsadb certs init`. `secret` is another name of this value.
existingSecret: ""
tls: false

# TLS with certificates from cert-manager. The Secret then needs only `password`.
certManager:
  enabled: false
  # The issuer for the client port, such as {name: company, kind: ClusterIssuer}. It must fill in ca.crt.
  # Default: a CA of this release. The peers always have a CA of their own.
  issuerRef: {}
  # Further names by which clients reach the cluster.
  dnsNames: []
  duration: 2160h
clusterDomain: cluster.local

# Three times the data plus 1 GiB. Kubernetes can't change these in an existing StatefulSet.
storage:
  size: 20Gi
  className: ""

# As in docs/sizing.md. The memory limit is the node's budget; without a limit, set `memory-bytes` in `settings`.
# Raise it together with `cache-bytes`, and for large commands.
resources:
  requests: {cpu: 2, memory: 1Gi}
  limits: {memory: 2Gi}

# Further flags of `balsadb serve`, such as {cache-bytes: 1Gi, maxmemory: db1=2gb}. The ports and the
# data directory are fixed. With {auto-finish-upgrades: true} an upgrade needs no `balsadb upgrade finish`, and can't
# be rolled back.
settings: {}
# For the nodes' containers, as `env` and `envFrom`.
extraEnv: []
extraEnvFrom: []

# With OnDelete, a pod is upgraded only when you evict it.
updateStrategy: RollingUpdate
# Each pod gets a machine of its own. Turn this off only to try the chart on fewer machines.
antiAffinity: true
# DoNotSchedule leaves a pod pending rather than spread the pods unevenly over zones.
zoneSpread: ScheduleAnyway
nodeSelector: {}
tolerations: []
priorityClassName: ""

# For all objects; the labels also for all pods.
commonLabels: {}
commonAnnotations: {}
# For the nodes' pods.
podLabels: {}
podAnnotations: {}
# For the pods of the chart's Jobs, such as {sidecar.istio.io/inject: "false"}.
jobPodAnnotations: {}
# For the Service to which clients connect.
service:
  annotations: {}

# The nodes' account. They don't use the Kubernetes API, but a cloud may tie a bucket's permissions to it.
serviceAccount:
  create: false
  # Default: the name of the other objects with `create`, otherwise the namespace's default account.
  name: ""
  annotations: {}
# A Job replaces broken pods after an upgrade. Its Role lets it read the StatefulSet, and read and delete its pods.
rbac:
  create: true

# The pods read the Secret through fsGroup. Where the platform assigns the ids, set the three to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
securityContext:
  runAsNonRoot: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}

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
