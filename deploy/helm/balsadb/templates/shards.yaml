{{- /*
A shard has the objects of a cluster, under its own name. So their templates are rendered again with other values.
`Home` is then the name of the objects that all shards share.
*/}}
{{- $home := include "balsadb.name" . }}
{{- $shards := include "balsadb.withoutNulls" .Values.shards | fromJson }}
{{- range $name, $own := $shards }}
{{- $parent := $own.parent | default "home" }}
{{- if not (or (eq $parent "home") (and (hasKey $shards $parent) (ne $parent $name))) }}
{{- fail (printf "shards.%s.parent must be home or another shard" $name) }}
{{- end }}
{{- $full := printf "%s-%s" $home $name }}
{{- if gt (len $full) 52 }}{{ fail (printf "%s has more than 52 characters; shorten the shard's name" $full) }}{{ end }}
{{- $values := mergeOverwrite (deepCopy $.Values) (include "balsadb.withoutNulls" (omit $own "parent" "settings") | fromJson) }}
{{- $settings := include "balsadb.givenSettings" $ | fromJson }}
{{- range $key, $value := include "balsadb.givenSettings" (dict "Values" $own) | fromJson }}{{ $_ := set $settings $key $value }}{{ end }}
{{- $_ := set $settings "shard" $name }}
{{- $_ := set $settings "join" (eq $parent "home" | ternary $home (printf "%s-%s" $home $parent) | printf "%s:7001") }}
{{- $_ := set $values "settings" $settings }}
{{- $_ := set $values "fullnameOverride" $full }}
{{- /* A shard begins as a copy of its parent. */}}
{{- $_ := unset $values "restore" }}
{{- $context := dict "Values" $values "Release" $.Release "Chart" $.Chart "Files" $.Files "Home" $home }}
{{- range list "settings" "services" "statefulset" "disruption-budget" "shrink" "repair" }}
---
{{ include (printf "%s/%s.yaml" $.Template.BasePath .) $context }}
{{- end }}
{{- end }}
