apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "balsadb.metadata" (dict "root" .) | nindent 2 }}
data:
  balsadb.toml: |
    peers = {{ include "balsadb.nodes" . | splitList " " | toJson }}
    {{- include "balsadb.settings" . | trim | nindent 4 }}
  {{- if not .Home }}
  proxy-sidecar: |
    {{- include "balsadb.proxySidecar" . | nindent 4 }}
  {{- end }}
  {{- with .Values.restore }}
  restore: {{ quote . }}
  {{- end }}
  {{- range $pod, $token := .Values.recover }}
  {{- if $token }}
  recover-{{ $pod }}: {{ quote $token }}
  {{- end }}
  {{- end }}
