{{- if (.Values.serviceAccount).create }}
{{- $name := include "balsadb.serviceAccount" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "balsadb.metadata" (dict "root" . "name" $name "annotations" .Values.serviceAccount.annotations) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
