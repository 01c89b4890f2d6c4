{{- include "balsadb.checkName" . }}
{{- $strategy := include "balsadb.updateStrategy" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "balsadb.metadata" (dict "root" .) | nindent 2 }}
spec:
  serviceName: {{ include "balsadb.name" . }}-peers
  replicas: {{ int .Values.replicas }}
  ordinals: {start: 1}
  # The first start needs all pods, and after a power failure none may wait for another.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $strategy }}
    {{- if eq $strategy "RollingUpdate" }}
    # Without a partition, a pod that is deleted before its turn comes back with the former template.
    rollingUpdate: {partition: 0}
    {{- end }}
  # Older controllers ignore this with Parallel. The majority does not depend on it: a ready node votes.
  minReadySeconds: 5
  selector:
    matchLabels: {{ include "balsadb.selector" . }}
  template:
    {{- include "balsadb.nodePod" . | nindent 4 }}
  volumeClaimTemplates:
    # The API server adds the type, which Argo CD would show as a difference.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels: {{ include "balsadb.selector" . }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ toJson .Values.storage.size }}}
