apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: { {{- include "balsadb.labels" . -}} }
data:
  balsadb.toml: |
    peers = {{ include "balsadb.names" . | splitList " " | toJson }}
    {{- include "balsadb.settings" . | trim | nindent 4 }}
  proxy-sidecar: |
    {{- include "balsadb.proxySidecar" . | nindent 4 }}
  {{- with .Values.restore }}
  restore: {{ quote . }}
  {{- end }}
  {{- range $pod, $token := .Values.recover }}
  recover-{{ $pod }}: {{ quote $token }}
  {{- end }}
