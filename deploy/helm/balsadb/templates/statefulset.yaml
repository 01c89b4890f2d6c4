apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: { {{- include "balsadb.labels" . -}} }
spec:
  serviceName: {{ .Release.Name }}-peers
  replicas: {{ int .Values.replicas }}
  ordinals: {start: 1}
  # The first start needs all pods, and after a power failure none may wait for another.
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ .Values.updateStrategy }}}
  minReadySeconds: 5
  selector:
    matchLabels: { {{- include "balsadb.labels" . -}} }
  template:
    metadata:
      labels: { {{- include "balsadb.labels" . -}} }
      annotations:
        checksum/settings: {{ include "balsadb.settings" . | sha256sum | quote }}
        prometheus.io/scrape: "true"
        prometheus.io/scheme: {{ ternary "https" "http" .Values.tls }}
        prometheus.io/port: "9001"
        prometheus.io/path: /metrics
    spec:
      {{- include "balsadb.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      {{- if .Values.antiAffinity }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { {{- include "balsadb.labels" . -}} }
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          labelSelector:
            matchLabels: { {{- include "balsadb.labels" . -}} }
      initContainers:
        # Outside of the server's container, because no probe may interrupt these. The settings say what is to be
        # done, since a change of the pod's template would wait for ready pods.
        - name: prepare
          {{- include "balsadb.node" . | nindent 10 }}
          command:
            - /bin/sh
            - -ec
            - |
              data=/var/lib/balsadb
              if [ -e /etc/settings/restore ] && [ ! -e $data/META ] && [ ! -e $data/former ]; then
                balsadb restore "`cat /etc/settings/restore`"
              fi
              # A token works once, so its failure at later starts is expected.
              if [ -e /etc/settings/recover-$POD_NAME ]; then
                balsadb recover $data --confirm "`cat /etc/settings/recover-$POD_NAME`" || true
              fi
      containers:
        - name: balsadb
          {{- include "balsadb.node" . | nindent 10 }}
          command:
            - /bin/sh
            - -ec
            - |
              {{- include "balsadb.copySecrets" . | nindent 14 }}
              exec balsadb serve
          ports:
            - {name: clients, containerPort: 7001}
            - {name: peers, containerPort: 8001}
            - {name: http, containerPort: 9001}
          # The port opens only after the log has been read. Both probes answer without TLS.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          # Not /readyz: a node must not be killed because the others are down.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # The service stops sending clients first. SIGTERM then transfers leadership and drains.
          lifecycle:
            preStop:
              exec: {command: [sleep, "3"]}
      volumes:
        - name: settings
          configMap: {name: {{ .Release.Name }}}
        - name: tmp
          emptyDir: {}
        {{- include "balsadb.secretVolumes" . | nindent 8 }}
        {{- with .Values.backup.claim }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ . }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: { {{- include "balsadb.labels" . -}} }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
