{{/* What the server and its init container share. */}}
{{- define "balsadb.nodeContainer" -}}
{{- $given := include "balsadb.givenSettings" . | fromJson }}
{{- $backup := .Values.backup | default dict }}
{{- include "balsadb.container" . }}
resources: {{ toJson .Values.resources }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: POD_IP
    valueFrom: {fieldRef: {fieldPath: status.podIP}}
  - {name: BALSADB_NAME, value: "$(POD_NAME).{{ include "balsadb.name" . }}-peers"}
  - {name: BALSADB_CONFIG, value: /etc/settings/balsadb.toml}
  {{- /* The image's variables would override these settings. */}}
  {{- range $name, $address := pick $given "listen" "peer-listen" "http-listen" }}
  - {name: BALSADB_{{ upper $name | replace "-" "_" }}, value: {{ quote $address }}}
  {{- end }}
  {{- range .Values.extraEnv }}
  - {{ toJson (mergeOverwrite (omit . "value") (include "balsadb.strings" (list (pick . "value")) | fromJson)) }}
  {{- end }}
{{- if or $backup.credentials .Values.extraEnvFrom }}
envFrom:
  {{- with $backup.credentials }}
  - secretRef: {name: {{ quote . }}}
  {{- end }}
  {{- range .Values.extraEnvFrom }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/balsadb}
  - {name: settings, mountPath: /etc/settings, readOnly: true}
  - {name: secrets, mountPath: /run/balsadb, readOnly: true}
  - {name: tmp, mountPath: /tmp}
  {{- if $backup.claim }}
  - {name: backups, mountPath: /backups}
  {{- end }}
{{- end }}

{{/* The server's command. It listens in the family of the pod's address. */}}
{{- define "balsadb.serve" -}}
{{- $given := include "balsadb.givenSettings" . | fromJson -}}
case $POD_IP in *:*) any='[::]' ;; *) any=0.0.0.0 ;; esac
{{- if and (include "balsadb.hasTls" .) (not (hasKey $given "peer-secret-file")) }}
# With the peer secret it can talk to the nodes that have no certificates yet.
[ ! -e /run/balsadb/peer-secret ] || export BALSADB_PEER_SECRET_FILE=/run/balsadb/peer-secret
{{- end }}
exec balsadb serve
{{- range $name, $port := include "balsadb.ports" . | fromJson }}
{{- if not (hasKey $given $name) }} "--{{ $name }}=$any:{{ $port }}"{{ end }}
{{- end }}
{{- end }}

{{/* The template of the nodes' pods. Any change of it restarts them. */}}
{{- define "balsadb.nodePod" -}}
{{- $selector := include "balsadb.selector" . }}
{{- $instance := dict "app.kubernetes.io/instance" .Release.Name }}
{{- $scheme := empty (include "balsadb.hasTls" .) | ternary "http" "https" }}
{{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/scheme" $scheme "prometheus.io/port" "9001" "prometheus.io/path" "/metrics" }}
{{- $checksum := dict "checksum/settings" (include "balsadb.settings" . | sha256sum) -}}
metadata:
  labels: {{ include "balsadb.strings" (list $instance .Values.commonLabels .Values.podLabels (fromJson $selector)) }}
  annotations: {{ include "balsadb.strings" (list $scrape .Values.podAnnotations $checksum) }}
spec:
  {{- include "balsadb.pod" . | nindent 2 }}
  {{- with include "balsadb.serviceAccount" . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 30
  {{- if .Values.antiAffinity }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{ $selector }}
  {{- end }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: {{ .Values.zoneSpread | default "ScheduleAnyway" }}
      labelSelector:
        matchLabels: {{ $selector }}
  initContainers:
    # Outside of the server's container, because no probe may interrupt these. The settings say what is to be
    # done, since a change of the pod's template would wait for ready pods.
    - name: prepare
      {{- include "balsadb.nodeContainer" . | nindent 6 }}
      command:
        - /bin/sh
        - -ec
        - |
          data=/var/lib/balsadb
          if [ -e /etc/settings/restore ] && [ ! -e $data/META ] && [ ! -e $data/former ]; then
            balsadb restore "`cat /etc/settings/restore`"
          fi
          # A token works once, so its failure at later starts is expected.
          if [ -e /etc/settings/recover-$POD_NAME ]; then
            balsadb recover $data --confirm "`cat /etc/settings/recover-$POD_NAME`" || true
          fi
  containers:
    - name: balsadb
      {{- include "balsadb.nodeContainer" . | nindent 6 }}
      command:
        - /bin/sh
        - -ec
        - |
          {{- include "balsadb.serve" . | nindent 10 }}
      ports:
        - {name: clients, containerPort: 7001}
        - {name: peers, containerPort: 8001}
        - {name: http, containerPort: 9001}
      # The port opens only after the log has been read. Both probes answer without TLS.
      startupProbe:
        httpGet: {path: /livez, port: http}
        periodSeconds: 2
        failureThreshold: 150
      # Not /readyz: a node must not be killed because the others are down.
      livenessProbe:
        httpGet: {path: /livez, port: http}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: http}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 2
      # The service stops sending clients first. SIGTERM then transfers leadership and drains.
      lifecycle:
        preStop:
          exec: {command: [sleep, "3"]}
  volumes:
    - name: settings
      configMap: {name: {{ include "balsadb.name" . | quote }}}
    - name: tmp
      emptyDir: {}
    {{- include "balsadb.secretVolume" (dict "root" . "optional" false) | nindent 4 }}
    {{- with (.Values.backup).claim }}
    - name: backups
      persistentVolumeClaim: {claimName: {{ quote . }}}
    {{- end }}
{{- end }}

{{- define "balsadb.updateStrategy" -}}
{{- $given := .Values.updateStrategy }}
{{- if kindIs "map" $given }}{{ $given = $given.type }}{{ end }}
{{- $given | default "RollingUpdate" }}
{{- end }}
