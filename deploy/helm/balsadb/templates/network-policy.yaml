{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "balsadb.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    {{ include "balsadb.inAllShards" (dict "root" .) }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            {{ include "balsadb.inAllShards" (dict "root" .) }}
      ports: [{port: peers}, {port: clients}, {port: http}]
    - from:
        - podSelector:
            {{ include "balsadb.inAllShards" (dict "root" . "suffix" "-shrink") }}
      ports: [{port: clients}]
    {{- /* A rule with an empty `from` would admit everybody. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports: [{port: clients}, {port: http}]
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - from: {{ toJson . }}
      ports: [{port: http}]
    {{- end }}
{{- end }}
