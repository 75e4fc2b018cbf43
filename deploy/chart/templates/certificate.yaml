{{- include "coracle.readValues" . -}}
{{- $tls := .Values.tls -}}
{{- if $tls.issuer.name }}
{{- include "coracle.checkIssuer" . }}
{{- $name := include "coracle.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $names := list }}
{{- range $host := list (printf "*.%s-peers" $name) $name }}
  {{- range list "" (print "." $namespace) (print "." $namespace ".svc") (print "." $namespace ".svc.cluster.local") }}
    {{- $names = append $names (print $host .) }}
  {{- end }}
{{- end }}
{{- $names = append $names "localhost" }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote $name }}
  {{- include "coracle.metadata" . | nindent 2 }}
spec:
  secretName: {{ quote $tls.secret }}
  issuerRef:
    {{- pick $tls.issuer "name" "kind" "group" | toYaml | nindent 4 }}
  commonName: {{ quote $name }}
  dnsNames:
    {{- concat $names ($tls.dnsNames | default list) | uniq | toYaml | nindent 4 }}
  {{- with $tls.ipAddresses }}
  ipAddresses:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  # A member also presents the certificate when it dials another one.
  usages: [digital signature, server auth, client auth]
  # Before cert-manager 1.18, a renewal keeps the key by default.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
{{- end }}
