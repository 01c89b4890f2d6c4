{{- define "balsadb.labels" -}}
app.kubernetes.io/name: {{ .Release.Name }}
{{- end }}

{{- define "balsadb.secret" -}}
{{ .Values.secret | default .Release.Name }}
{{- end }}

{{/* The host names of all pods, separated by spaces. */}}
{{- define "balsadb.names" -}}
{{- $names := list }}
{{- if lt (int .Values.replicas) 1 }}{{ fail "replicas must be 1 or more" }}{{ end }}
{{- range until (int .Values.replicas) }}
{{- $names = append $names (printf "%s-%d.%s-peers" $.Release.Name (add1 .) $.Release.Name) }}
{{- end }}
{{- join " " $names }}
{{- end }}

{{- define "balsadb.servers" -}}
{{ include "balsadb.names" . | replace " " ":7001," }}:7001
{{- end }}

{{/* The settings whose change restarts the pods: all but `peers`. */}}
{{- define "balsadb.settings" -}}
{{- $own := dict "data-dir" "/var/lib/balsadb" "http-listen" "0.0.0.0:9001" "log-format" "json" "rejoin-after" "2m" }}
{{- if .Values.tls }}
{{- $_ := set $own "certs" "/run/balsadb" }}
{{- else }}
{{- $_ := merge $own (dict "password-file" "/run/balsadb/password" "peer-secret-file" "/run/balsadb/peer-secret") }}
{{- end }}
{{- with .Values.backup }}{{ if .to }}
{{- $_ := merge $own (dict "backup-dir" .to "backup-every" .every "backup-keep" .keep) }}
{{- end }}{{ end }}
{{- range $name, $value := mergeOverwrite $own .Values.settings }}
{{ $name }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{/* A mounted Secret belongs to root and is readable by the group; BalsaDB wants files that only it can read. */}}
{{- define "balsadb.copySecrets" -}}
umask 077
cp -f /etc/balsadb/* /run/balsadb/
{{- end }}

{{- define "balsadb.pod" -}}
# The variables that Kubernetes makes of services would begin with BALSADB_, as ours do.
enableServiceLinks: false
automountServiceAccountToken: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
{{- end }}

{{- define "balsadb.container" -}}
image: {{ required "set image: docs/kubernetes.md shows how to build and push one" .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext:
  runAsNonRoot: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "balsadb.secretVolumes" -}}
- name: secrets
  secret: {secretName: {{ include "balsadb.secret" . }}, defaultMode: 0440}
- name: own-secrets
  emptyDir: {medium: Memory, sizeLimit: 1Mi}
{{- end }}

{{- define "balsadb.secretMounts" -}}
- {name: secrets, mountPath: /etc/balsadb, readOnly: true}
- {name: own-secrets, mountPath: /run/balsadb}
{{- end }}

{{/* What the server and its init container share. */}}
{{- define "balsadb.node" -}}
{{ include "balsadb.container" . }}
resources: {{ toJson .Values.resources }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - {name: BALSADB_NAME, value: "$(POD_NAME).{{ .Release.Name }}-peers"}
  - {name: BALSADB_CONFIG, value: /etc/settings/balsadb.toml}
{{- with .Values.backup.credentials }}
envFrom:
  - secretRef: {name: {{ . }}}
{{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/balsadb}
  - {name: settings, mountPath: /etc/settings, readOnly: true}
  - {name: tmp, mountPath: /tmp}
  {{- include "balsadb.secretMounts" . | nindent 2 }}
  {{- if .Values.backup.claim }}
  - {name: backups, mountPath: /backups}
  {{- end }}
{{- end }}

{{/* A patch for a program's Deployment, after which the program finds Redis at 127.0.0.1:6379. */}}
{{- define "balsadb.proxySidecar" -}}
spec:
  template:
    spec:
      initContainers:
        - name: balsadb-proxy
          restartPolicy: Always
          {{- include "balsadb.container" . | nindent 10 }}
          resources: {{ toJson .Values.proxy.resources }}
          command: [balsadb, proxy, "--servers={{ include "balsadb.servers" . }}", "--http-listen=0.0.0.0:9379"]
          startupProbe:
            httpGet: {path: /livez, port: 9379}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: 9379}
            timeoutSeconds: 5
          {{- if .Values.tls }}
          env:
            - {name: BALSADB_TLS_CA, value: /etc/balsadb/ca.pem}
          volumeMounts:
            - {name: balsadb-ca, mountPath: /etc/balsadb, readOnly: true}
      volumes:
        - name: balsadb-ca
          secret:
            secretName: {{ include "balsadb.secret" . }}
            items: [{key: ca.pem, path: ca.pem}]
          {{- end }}
{{- end }}
