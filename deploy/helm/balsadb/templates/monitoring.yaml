{{- if .Values.monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  selector:
    matchLabels: { {{- include "balsadb.labels" . -}} }
  endpoints:
    # Only the peers' service has this port, and it lists pods that are not ready too.
    - port: http
      {{- if .Values.tls }}
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}
        ca:
          secret: {name: {{ include "balsadb.secret" . }}, key: ca.pem}
      {{- end }}
      relabelings:
        # The alerts tell clusters apart by their job, and look for "balsadb" in its name.
        - {targetLabel: job, replacement: balsadb/{{ .Release.Namespace }}/{{ .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
