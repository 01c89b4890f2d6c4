{{- if (.Values.monitoring).serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "balsadb.metadata" (dict "root" . "labels" .Values.monitoring.labels) | nindent 2 }}
spec:
  selector:
    {{ include "balsadb.inAllShards" (dict "root" .) }}
  endpoints:
    # Only the peers' service has this port, and it lists pods that are not ready too.
    - port: http
      {{- if include "balsadb.hasTls" . }}
      scheme: https
      tlsConfig:
        serverName: {{ include "balsadb.name" . | quote }}
        ca:
          secret: {{ include "balsadb.ca" . }}
      {{- end }}
      relabelings:
        # The alerts tell clusters apart by their job, and look for "balsadb" in its name.
        - {targetLabel: job, replacement: balsadb/{{ .Release.Namespace }}/{{ include "balsadb.name" . }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if (.Values.monitoring).alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "balsadb.metadata" (dict "root" . "labels" .Values.monitoring.labels) | nindent 2 }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
