{{- $hook := dict "helm.sh/hook" "pre-upgrade,post-upgrade,pre-rollback,post-rollback" }}
{{- $_ := set $hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $_ := set $hook "argocd.argoproj.io/hook" "PreSync" }}
{{- $replicas := int .Values.replicas -}}
# Removes the members above `replicas` before their pods are deleted, so that they count in no majority. Helm runs
# it after the upgrade too, in case such a pod has restarted and joined again.
#
# Argo CD runs it before every sync, also the first, so it depends on no other object. It is no PostSync hook:
# that would wait for ready pods, and hold up the sync that repairs them.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "balsadb.metadata" (dict "root" . "suffix" "-shrink" "annotations" $hook) | nindent 2 }}
spec:
  backoffLimit: 2
  # Or a mistyped image would block all later syncs.
  activeDeadlineSeconds: 280
  template:
    {{- include "balsadb.jobPod" (dict "root" . "job" "shrink") | nindent 4 }}
          env:
            - {name: BALSADB_SERVERS, value: {{ include "balsadb.servers" . | quote }}}
            {{- if include "balsadb.hasTls" . }}
            - {name: BALSADB_CERTS, value: /run/balsadb}
            {{- else }}
            - {name: BALSADB_PASSWORD_FILE, value: /run/balsadb/password}
            {{- end }}
          command:
            - /bin/sh
            - -ec
            - |
              balsadb member keep {{ include "balsadb.nodes" . }} && exit
              # A cluster that is down or does not exist yet stops the upgrade only if pods would be deleted.
              surplus=`getent hosts {{ include "balsadb.hosts" (dict "root" . "from" (add1 $replicas) "to" (add $replicas 4)) }} || true`
              [ -n "$surplus" ] || exit 0
              echo "these pods may still be members; repair the cluster before you lower replicas: $surplus" >&2
              exit 1
          volumeMounts:
            - {name: secrets, mountPath: /run/balsadb, readOnly: true}
      automountServiceAccountToken: false
      volumes:
        {{- include "balsadb.secretVolume" (dict "root" . "optional" true) | nindent 8 }}
