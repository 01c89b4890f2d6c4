# Removes the members above `replicas` before their pods are deleted, so that they count in no majority. It runs
# after the upgrade too, in case such a pod has restarted and joined again.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-shrink
  annotations:
    helm.sh/hook: pre-upgrade,post-upgrade,pre-rollback,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ .Release.Name }}-shrink}
    spec:
      {{- include "balsadb.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: shrink
          {{- include "balsadb.container" . | nindent 10 }}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 256Mi}
          env:
            - {name: BALSADB_SERVERS, value: {{ include "balsadb.servers" . | quote }}}
            {{- if .Values.tls }}
            - {name: BALSADB_CERTS, value: /run/balsadb}
            {{- else }}
            - {name: BALSADB_PASSWORD_FILE, value: /run/balsadb/password}
            {{- end }}
          command:
            - /bin/sh
            - -ec
            - |
              {{- include "balsadb.copySecrets" . | nindent 14 }}
              exec balsadb member keep {{ include "balsadb.names" . }}
          volumeMounts:
            {{- include "balsadb.secretMounts" . | nindent 12 }}
      volumes:
        {{- include "balsadb.secretVolumes" . | nindent 8 }}
