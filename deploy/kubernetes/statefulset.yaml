# Three servers, each on a machine of its own. Wants Kubernetes 1.28 or later (the label pod-index, the first
# ordinal). No image is published: write a registry of yours for registry.example.com, here and below. In a clone:
#
#   docker build -t registry.example.com/balsadb . && docker push registry.example.com/balsadb
#   (umask 077; openssl rand -base64 32 > peer-secret; openssl rand -base64 32 > password)
#   kubectl create secret generic balsadb --from-file=peer-secret --from-file=password
#
# A pod's ordinal is the id of its node: balsadb-1 is node 1, forever, and its volume is that node's memory.
# Nodes above 3 join by themselves, so `kubectl scale statefulset balsadb --replicas=5` makes five; to make
# fewer, `balsadb member remove` the highest first. Never delete the volume of a node that is a member: an id
# does not come back with an empty directory.
#
# A new image, or any other change here, comes to one node after the other by:
#
#   for machine in $(kubectl get pods -l app.kubernetes.io/name=balsadb -o jsonpath='{.items[*].spec.nodeName}'); do
#     kubectl drain "$machine" --pod-selector=app.kubernetes.io/name=balsadb --delete-emptydir-data
#     kubectl uncordon "$machine"
#   done

apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: balsadb
  labels:
    app.kubernetes.io/name: balsadb
spec:
  serviceName: balsadb-peers
  replicas: 3
  ordinals:
    start: 1
  # All at once: the first start needs all three, and after a power failure none may wait for another.
  podManagementPolicy: Parallel
  # A rolling update of parallel pods does not look at the disruption budget, nor whether pods with lower numbers are
  # ready: with one node down it would take the majority away. An eviction waits until the budget allows it.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels:
      app.kubernetes.io/name: balsadb
  template:
    metadata:
      labels:
        app.kubernetes.io/name: balsadb
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9001"
        prometheus.io/path: /metrics
    spec:
      # The variables that Kubernetes makes of services begin with BALSADB_, as ours do.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: balsadb
      containers:
        - name: balsadb
          image: registry.example.com/balsadb  # yours: see the top of this file
          imagePullPolicy: IfNotPresent
          # A shell only until the exec: the server is the first process and gets SIGTERM itself.
          command:
            - /bin/sh
            - -ec
            - |
              # A mounted secret belongs to root, so the group must be let read it; the server wants files
              # of its own that no other user can read.
              umask 077
              cp -f /etc/balsadb/peer-secret /etc/balsadb/password /run/balsadb/
              here="$POD_NAME.balsadb-peers"
              if [ "$BALSADB_ID" -le 3 ]; then
                exec balsadb serve --cluster "1=balsadb-1.balsadb-peers:8001,2=balsadb-2.balsadb-peers:8001,3=balsadb-3.balsadb-peers:8001" \
                  --listen 0.0.0.0:7001 --advertise "$here:7001" --peer-listen 0.0.0.0:8001 \
                  --http-listen 0.0.0.0:9001 --data-dir /var/lib/balsadb --log-format json \
                  --peer-secret-file /run/balsadb/peer-secret --password-file /run/balsadb/password
              else
                exec balsadb serve --join balsadb:7001 \
                  --listen 0.0.0.0:7001 --advertise "$here:7001" --peer-listen "$here:8001" \
                  --http-listen 0.0.0.0:9001 --data-dir /var/lib/balsadb --log-format json \
                  --peer-secret-file /run/balsadb/peer-secret --password-file /run/balsadb/password
              fi
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: BALSADB_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
          ports:
            - name: clients
              containerPort: 7001
            - name: peers
              containerPort: 8001
            - name: http
              containerPort: 9001
          # A long log takes its time to be read; only then does the port answer.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 2
            failureThreshold: 150
          # It asks whether the loop runs, nothing else: a node without a majority must not be killed for it.
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # Clients stop being sent here first. SIGTERM does the rest: it hands leadership over and drains.
          lifecycle:
            preStop:
              exec:
                command: ["sleep", "3"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            limits:
              memory: 1Gi
          volumeMounts:
            - name: data
              mountPath: /var/lib/balsadb
            - name: secrets
              mountPath: /etc/balsadb
              readOnly: true
            - name: own-secrets
              mountPath: /run/balsadb
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: secrets
          secret:
            secretName: balsadb
            defaultMode: 0440
        - name: own-secrets
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: balsadb
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 20Gi
