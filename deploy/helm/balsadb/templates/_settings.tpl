{{/* The flags of `balsadb serve`. tests/deploy/test_chart_values.py checks that none is missing. */}}
{{- define "balsadb.flags" -}}
advertise auto-finish-upgrades backup-dir backup-every backup-keep cache-bytes certs client-idle-ms cluster cluster-enabled
dashboard-commands data-dir dial election-timeout-ms heartbeat-ms http-listen id insecure join listen log-format
master-names max-clients max-clients-per-address maxmemory maxmemory-policy memory-bytes name password-file peer-listen
peer-secret-file peer-tls-ca peer-tls-cert peer-tls-key peers read-leases rejoin-after repair-shard request-timeout-ms
sentinel-listen shard shards skip-entry snapshot-log-bytes standby tls-ca tls-cert tls-client-cert tls-key tls-optional
trust-node unix-socket unix-socket-mode vector-cache-bytes watchdog-ms
{{- end }}

{{- define "balsadb.ports" -}}
{"listen": "7001", "peer-listen": "8001", "http-listen": "9001"}
{{- end }}

{{/* Replaces each Kubernetes quantity in a text, such as 1.5Gi, with its bytes. */}}
{{- define "balsadb.bytes" -}}
{{- $units := dict "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- range regexFindAll "[^,= ]+|[,= ]" . -1 }}
{{- $number := regexFind "^[0-9]+([.][0-9]+)?" . }}
{{- $unit := get $units (trimPrefix $number .) }}
{{- if and $number $unit }}{{ mulf $number $unit | int64 }}{{ else }}{{ . }}{{ end }}
{{- end }}
{{- end }}

{{/* Turns a duration of several parts, such as 1h30m, into seconds. */}}
{{- define "balsadb.duration" -}}
{{- if regexMatch "^([0-9]+[smhd]){2,}$" . }}
{{- $seconds := 0 }}
{{- range regexFindAll "[0-9]+." . -1 }}
{{- $unit := get (dict "s" 1 "m" 60 "h" 3600 "d" 86400) (trunc -1 .) }}
{{- $seconds = add $seconds (mul (atoi (regexFind "[0-9]+" .)) $unit) }}
{{- end }}
{{- $seconds }}s
{{- else }}{{ . }}{{ end }}
{{- end }}

{{/* The value `settings` with the flags' own names, as JSON. */}}
{{- define "balsadb.givenSettings" -}}
{{- $flags := regexSplit "\\s+" (include "balsadb.flags" .) -1 }}
{{- $ports := include "balsadb.ports" . | fromJson }}
{{- $given := dict }}
{{- range $key, $value := .Values.settings }}
{{- $name := kebabcase $key }}
{{- if kindIs "invalid" $value }}
{{- else if not (has $name $flags) }}
{{- fail (printf "settings.%s is no flag of balsadb serve" $key) }}
{{- else if eq $name "shards" }}
{{- fail "settings.shards would run all shards in one pod; use the value shards" }}
{{- else if and (hasKey $ports $name) (not (hasSuffix (print ":" (get $ports $name)) (toString $value))) }}
{{- fail (printf "settings.%s must have the port %s" $key (get $ports $name)) }}
{{- else }}
{{- $_ := set $given $name $value }}
{{- end }}
{{- end }}
{{- toJson $given }}
{{- end }}

{{/* The settings whose change restarts the pods, in TOML: all but `peers`. */}}
{{- define "balsadb.settings" -}}
{{- $all := dict "data-dir" "/var/lib/balsadb" "http-listen" "0.0.0.0:9001" "log-format" "json" "rejoin-after" "2m" }}
{{- if include "balsadb.hasTls" . }}
{{- $_ := set $all "certs" "/run/balsadb" }}
{{- else }}
{{- $_ := merge $all (dict "password-file" "/run/balsadb/password" "peer-secret-file" "/run/balsadb/peer-secret") }}
{{- end }}
{{- with .Values.backup }}{{ if .to }}
{{- $_ := merge $all (dict "backup-dir" .to "backup-every" .every "backup-keep" .keep) }}
{{- end }}{{ end }}
{{- range $name, $value := include "balsadb.givenSettings" . | fromJson }}
{{- $_ := set $all $name $value }}
{{- end }}
{{- range $name, $value := $all }}
{{- if kindIs "string" $value }}
{{- if has $name (list "cache-bytes" "maxmemory" "memory-bytes" "snapshot-log-bytes" "vector-cache-bytes") }}
{{- $value = include "balsadb.bytes" $value }}
{{- else if has $name (list "backup-every" "rejoin-after") }}
{{- $value = include "balsadb.duration" $value }}
{{- end }}
{{- else if and (kindIs "bool" $value) (has $name (list "dashboard-commands" "read-leases" "tls-client-cert")) }}
{{- /* YAML has read yes or no. */}}
{{- $value = ternary "yes" "no" $value }}
{{- else if eq $name "unix-socket-mode" }}
{{- /* YAML has read 0660 as 432, as for a volume's defaultMode. */}}
{{- if gt (int $value) 511 }}{{ fail "settings.unix-socket-mode is octal; write it as 0660" }}{{ end }}
{{- $value = printf "%03o" (int $value) }}
{{- end }}
{{- if not (kindIs "invalid" $value) }}
{{ $name }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}
