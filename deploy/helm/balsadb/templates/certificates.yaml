{{- if (.Values.certManager).enabled }}
{{- $name := include "balsadb.name" . }}
{{- $given := .Values.certManager }}
{{- /* All pods share a certificate. It names more than there are, so that a new pod need not wait for another. */}}
{{- $hosts := list }}
{{- range $group, $replicas := include "balsadb.groups" . | fromJson }}
{{- $pods := include "balsadb.hosts" (dict "root" $ "name" $group "from" 1 "to" (max 9 (int $replicas))) | splitList " " }}
{{- $hosts = concat $hosts (prepend $pods $group) }}
{{- end }}
{{- $domain := .Values.clusterDomain | default "cluster.local" }}
{{- $dnsNames := $given.dnsNames | default list }}
{{- range $hosts }}
{{- $local := printf "%s.%s" . $.Release.Namespace }}
{{- $dnsNames = concat $dnsNames (list . $local (printf "%s.svc" $local) (printf "%s.svc.%s" $local $domain)) }}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "balsadb.metadata" (dict "root" . "suffix" "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- range empty $given.issuerRef | ternary (list "-ca" "-peer-ca") (list "-peer-ca") }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "balsadb.metadata" (dict "root" $ "suffix" .) | nindent 2 }}
spec:
  secretName: {{ $name }}{{ . }}
  issuerRef: {name: {{ $name }}-self-signed}
  isCA: true
  commonName: {{ $name }}{{ . }}
  duration: 87600h
  # A renewed CA keeps its key, so that certificates from before and after the renewal trust each other.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "balsadb.metadata" (dict "root" $ "suffix" .) | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}{{ . }}}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "balsadb.metadata" (dict "root" . "suffix" "-tls") | nindent 2 }}
spec:
  secretName: {{ $name }}-tls
  issuerRef: {{ $given.issuerRef | default (dict "name" (printf "%s-ca" $name)) | toJson }}
  commonName: {{ quote $name }}
  dnsNames: {{ uniq $dnsNames | toJson }}
  duration: {{ $given.duration | default "2160h" }}
  # A node is also a client of the others.
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "balsadb.metadata" (dict "root" . "suffix" "-peer-tls") | nindent 2 }}
spec:
  secretName: {{ $name }}-peer-tls
  issuerRef: {name: {{ $name }}-peer-ca}
  commonName: {{ $name }}-peers
  uris: ["balsadb://node/any"]
  duration: {{ $given.duration | default "2160h" }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
{{- end }}
