# The policy for pods that are not ready stays at its default: during an election no node is ready for a moment,
# and that must not let all of them be evicted.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "balsadb.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "balsadb.selector" . }}
