{{/*
The name of the objects, and the value of the one label that selects the nodes. Neither can change in an
existing release. A StatefulSet's name has at most 52 characters.
*/}}
{{- define "balsadb.name" -}}
{{- $name := .Release.Name }}
{{- if or .Values.nameOverride (not .Chart.IsRoot) }}
{{- $name = printf "%s-%s" $name (.Values.nameOverride | default .Chart.Name | lower) }}
{{- end }}
{{- if gt (len $name) 52 }}
{{- /* Cut off, it could be the name of the parent chart's objects, or of another alias. */}}
{{- $name = printf "%s-%s" (trunc 43 $name | trimSuffix "-") (sha256sum $name | trunc 8) }}
{{- end }}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* Fails if the release's nodes would be replaced by an empty cluster of another name. Needs a connection. */}}
{{- define "balsadb.checkName" -}}
{{- $name := include "balsadb.name" . }}
{{- if and .Release.IsUpgrade (not .Values.fullnameOverride) (ne $name .Release.Name) }}
{{- $former := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $isOurs := eq (dig "spec" "serviceName" "" $former) (printf "%s-peers" .Release.Name) }}
{{- if and $isOurs (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- fail (printf "the nodes are named %s; set fullnameOverride=%s to keep them, or fullnameOverride=%s for an empty cluster" .Release.Name .Release.Name $name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The name of the objects that all shards share. */}}
{{- define "balsadb.home" -}}
{{ .Home | default (include "balsadb.name" .) }}
{{- end }}

{{/* The name of each shard's objects with its number of replicas, as JSON. It includes home. */}}
{{- define "balsadb.groups" -}}
{{- $home := include "balsadb.name" . }}
{{- $groups := dict $home .Values.replicas }}
{{- range $name, $own := include "balsadb.withoutNulls" .Values.shards | fromJson }}
{{- $_ := set $groups (printf "%s-%s" $home $name) ($own.replicas | default $.Values.replicas) }}
{{- end }}
{{- toJson $groups }}
{{- end }}

{{/* The body of a label selector for the objects of all shards. Takes `root`, and optionally a name's `suffix`. */}}
{{- define "balsadb.inAllShards" -}}
{{- $names := list }}
{{- range $name, $_ := include "balsadb.groups" .root | fromJson }}
{{- $names = append $names (print $name ($.suffix | default "")) }}
{{- end }}
{{- if eq (len $names) 1 -}}
matchLabels: {{ toJson (dict "app.kubernetes.io/name" (first $names)) }}
{{- else -}}
matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: {{ toJson $names }}}]
{{- end }}
{{- end }}

{{- define "balsadb.selector" -}}
{{ toJson (dict "app.kubernetes.io/name" (include "balsadb.name" .)) }}
{{- end }}

{{/* Merges a list of maps, of which the later win, and makes strings of the values. */}}
{{- define "balsadb.strings" -}}
{{- $all := dict }}
{{- range . }}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $all $key (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* An object's metadata. Takes `root`, and optionally a name's `suffix`, `labels` and `annotations`. */}}
{{- define "balsadb.metadata" -}}
{{- $root := .root }}
{{- $own := dict "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- $_ := set $own "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_") }}
{{- $selector := include "balsadb.selector" $root | fromJson -}}
name: {{ .name | default (print (include "balsadb.name" $root) (.suffix | default "")) | quote }}
namespace: {{ quote $root.Release.Namespace }}
labels: {{ include "balsadb.strings" (list $own $root.Values.commonLabels $selector .labels) }}
{{- if or $root.Values.commonAnnotations .annotations }}
annotations: {{ include "balsadb.strings" (list $root.Values.commonAnnotations .annotations) }}
{{- end }}
{{- end }}

{{- define "balsadb.secret" -}}
{{ .Values.existingSecret | default .Values.secret | default (include "balsadb.home" .) }}
{{- end }}

{{- define "balsadb.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ .name | default (empty .create | ternary "" (include "balsadb.home" $)) }}{{ end }}
{{- end }}

{{/* The host names of the pods `from` to `to`, separated by spaces. Takes `root`, and optionally a shard's `name`. */}}
{{- define "balsadb.hosts" -}}
{{- $name := .name | default (include "balsadb.name" .root) }}
{{- $hosts := list }}
{{- range untilStep (int .from) (int (add1 .to)) 1 }}
{{- $hosts = append $hosts (printf "%s-%d.%s-peers" $name . $name) }}
{{- end }}
{{- join " " $hosts }}
{{- end }}

{{- define "balsadb.nodes" -}}
{{ include "balsadb.hosts" (dict "root" . "from" 1 "to" (int .Values.replicas)) }}
{{- end }}

{{- define "balsadb.servers" -}}
{{ include "balsadb.nodes" . | replace " " ":7001," }}:7001
{{- end }}
