{{- define "balsadb.repairPod" -}}
{{ include "balsadb.jobPod" (dict "root" . "job" "repair") }}
      command:
        - python
        - -c
        - |
          {{- .Files.Get "files/repair.py" | trim | nindent 10 }}
        - {{ quote .Release.Namespace }}
        - {{ include "balsadb.name" . | quote }}
  serviceAccountName: {{ include "balsadb.name" . }}-repair
{{- end }}
{{- $name := include "balsadb.name" . }}
{{- if and (eq (include "balsadb.updateStrategy" .) "RollingUpdate") (ne (toString (.Values.rbac).create) "false") }}
{{- $pods := list }}
{{- range until (int .Values.replicas) }}{{ $pods = append $pods (printf "%s-%d" $name (add1 .)) }}{{ end }}
{{- $checksum := print (include "balsadb.nodePod" .) (include "balsadb.repairPod" .) | sha256sum | trunc 8 -}}
# A new name runs it again whenever the pods' template changes. It is no hook, since Argo CD and `helm --wait` run
# hooks after an upgrade only once the pods are ready.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "balsadb.metadata" (dict "root" . "name" (printf "%s-repair-%s" (trunc 47 $name) $checksum)) | nindent 2 }}
spec:
  template:
    {{- include "balsadb.repairPod" . | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "balsadb.metadata" (dict "root" . "suffix" "-repair") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "balsadb.metadata" (dict "root" . "suffix" "-repair") | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [get, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "balsadb.metadata" (dict "root" . "suffix" "-repair") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-repair}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-repair, namespace: {{ quote .Release.Namespace }}}
{{- end }}
