{{/*
What the pods share. `helm upgrade --reuse-values` keeps the defaults of the release's former chart, so a value
that this chart's first version lacked may be missing, and then has its default here.
*/}}

{{- define "balsadb.hasTls" -}}
{{ if or .Values.tls (.Values.certManager).enabled }}true{{ end }}
{{- end }}

{{/* The Secret and the key with the CA of the client port, as JSON. */}}
{{- define "balsadb.ca" -}}
{{- if (.Values.certManager).enabled }}
{{- toJson (dict "name" (printf "%s-tls" (include "balsadb.name" .)) "key" "ca.crt") }}
{{- else }}
{{- toJson (dict "name" (include "balsadb.secret" .) "key" "ca.pem") }}
{{- end }}
{{- end }}

{{- define "balsadb.image" -}}
{{- $image := .Values.image }}
{{- if kindIs "map" $image }}
{{- if kindIs "float64" $image.tag }}{{ fail "quote image.tag: YAML has read it as a number, which may have changed it" }}{{ end }}
{{- $tag := include "balsadb.strings" (list (pick $image "tag")) | fromJson }}
{{- $named := compact (list $image.repository $tag.tag) | join ":" }}
{{- $image = compact (list $named $image.digest) | join "@" }}
{{- end }}
{{- required "set image: docs/kubernetes.md shows how to build and push one" $image }}
{{- end }}

{{/* A map as JSON, without the keys that are set to null. */}}
{{- define "balsadb.withoutNulls" -}}
{{- $kept := dict }}
{{- range $key, $value := . }}{{ if not (kindIs "invalid" $value) }}{{ $_ := set $kept $key $value }}{{ end }}{{ end }}
{{- toJson $kept }}
{{- end }}

{{- define "balsadb.pod" -}}
{{- $pullSecrets := list }}
{{- range concat ((.Values.global).imagePullSecrets | default list) (.Values.imagePullSecrets | default list) }}
{{- $pullSecrets = append $pullSecrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
{{- $security := dict "runAsNonRoot" true "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001 "fsGroupChangePolicy" "OnRootMismatch" -}}
# The variables that Kubernetes makes of services would begin with BALSADB_, as ours do.
enableServiceLinks: false
securityContext: {{ include "balsadb.withoutNulls" (.Values.podSecurityContext | default $security) }}
{{- with $pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ include "balsadb.strings" (list .) }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "balsadb.container" -}}
{{- $security := dict "runAsNonRoot" true "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true }}
{{- $_ := merge $security (dict "capabilities" (dict "drop" (list "ALL")) "seccompProfile" (dict "type" "RuntimeDefault")) -}}
image: {{ include "balsadb.image" . | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy | default "IfNotPresent" }}
securityContext: {{ include "balsadb.withoutNulls" (.Values.securityContext | default $security) }}
{{- end }}

{{/*
The files of /run/balsadb; the kubelet updates them when a Secret changes. Takes `root` and `optional`.
*/}}
{{- define "balsadb.secretVolume" -}}
- name: secrets
  projected:
    defaultMode: 0440
    sources:
      - secret: {name: {{ include "balsadb.secret" .root | quote }}, optional: {{ .optional }}}
      {{- if (.root.Values.certManager).enabled }}
      {{- range list "" "peer-" }}
      - secret:
          name: {{ include "balsadb.home" $.root }}-{{ . }}tls
          optional: {{ $.optional }}
          items:
            - {key: ca.crt, path: {{ . }}ca.pem}
            - {key: tls.crt, path: {{ . }}cert.pem}
            - {key: tls.key, path: {{ . }}key.pem}
      {{- end }}
      {{- end }}
{{- end }}

{{/* A Job's pod up to its container's command. Takes `root` and `job`, the name of its task. */}}
{{- define "balsadb.jobPod" -}}
{{- $own := dict "app.kubernetes.io/name" (printf "%s-%s" (include "balsadb.name" .root) .job) -}}
metadata:
  labels: {{ include "balsadb.strings" (list .root.Values.commonLabels $own) }}
  {{- with .root.Values.jobPodAnnotations }}
  annotations: {{ include "balsadb.strings" (list .) }}
  {{- end }}
spec:
  {{- include "balsadb.pod" .root | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: {{ .job }}
      {{- include "balsadb.container" .root | nindent 6 }}
      resources:
        requests: {cpu: 100m, memory: 128Mi}
        limits: {memory: 256Mi}
{{- end }}

{{/* A patch for a program's Deployment, after which the program finds Redis at 127.0.0.1:6379. */}}
{{- define "balsadb.proxySidecar" -}}
spec:
  template:
    spec:
      initContainers:
        - name: balsadb-proxy
          restartPolicy: Always
          {{- include "balsadb.container" . | nindent 10 }}
          resources: {{ toJson (.Values.proxy).resources }}
          command: [balsadb, proxy, "--servers={{ include "balsadb.servers" . }}"]
          startupProbe:
            httpGet: {path: /livez, port: 9379}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: 9379}
            timeoutSeconds: 5
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: BALSADB_PROXY_HTTP_LISTEN, value: "[$(POD_IP)]:9379"}
          {{- if include "balsadb.hasTls" . }}
          {{- $ca := include "balsadb.ca" . | fromJson }}
            - {name: BALSADB_TLS_CA, value: /etc/balsadb/ca.pem}
          volumeMounts:
            - {name: balsadb-ca, mountPath: /etc/balsadb, readOnly: true}
      volumes:
        - name: balsadb-ca
          secret:
            secretName: {{ quote $ca.name }}
            items: [{key: {{ $ca.key }}, path: ca.pem}]
          {{- end }}
{{- end }}
