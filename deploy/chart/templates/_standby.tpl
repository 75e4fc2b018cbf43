{{/* Reads and checks the values that make a release the standby of another cluster. */}}

{{- define "coracle.readStandby" -}}
{{- include "coracle.readSection" (dict "root" . "name" "standby" "sources" (list "endpoints") "defaults" dict) -}}
{{- with .Values.standby -}}
  {{- $_ := set . "endpoints" (join "," (.endpoints | default list) | nospace) -}}
{{- end -}}
{{- end -}}

{{- define "coracle.checkStandby" -}}
{{- $standby := .Values.standby -}}
{{- if $standby.endpoints -}}
  {{- $name := include "coracle.name" . -}}
  {{- $ownHost := printf `^https?://(%s|%s-[0-9]+\.%s-peers)(\.%s(\.svc(\.cluster\.local)?)?)?:` $name $name $name .Release.Namespace -}}
  {{- range splitList "," $standby.endpoints -}}
    {{- if contains "$(" . -}}
    {{- else if not (regexMatch `^https?://(\[[0-9a-fA-F:.]+\]|[-.\w]+):[0-9]+$` .) -}}
      {{- include "coracle.rejectValue" (list $ . "An entry of standby.endpoints is not a client URL: write one such as https://10.0.0.1:2379.") -}}
    {{- else if regexMatch $ownHost . -}}
      {{- fail (printf "%s in standby.endpoints is this release: name the primary's client URLs." .) -}}
    {{- else if and (hasPrefix "http:" .) (or $standby.caSecret $standby.certificateSecret) -}}
      {{- fail (printf "%s in standby.endpoints would ignore standby.caSecret and standby.certificateSecret: use https." .) -}}
    {{- end -}}
  {{- end -}}
  {{- $hasPassword := or $standby.passwordSecret (include "coracle.hasExtraFlag" (list .Values "standby-password-file")) -}}
  {{- $hasCertificate := or $standby.certificateSecret (include "coracle.hasExtraFlag" (list .Values "standby-cert-file")) -}}
  {{- if and $standby.passwordKey (not $standby.passwordSecret) -}}
    {{- fail "standby.passwordKey has no effect alone: set standby.passwordSecret, or remove it." -}}
  {{- else if and $standby.user (not $hasPassword) -}}
    {{- fail "standby.user has no password: set standby.passwordSecret. With a certificate, its common name is the user." -}}
  {{- else if and .Values.rootPassword.secret (not $hasPassword) (not $hasCertificate) -}}
    {{- fail "A standby has its primary's users, so rootPassword.secret enables nothing. If the primary has authentication, also set standby.passwordSecret or standby.certificateSecret; otherwise remove rootPassword." -}}
  {{- else if and $hasPassword (not .Values.rootPassword.secret) (gt .Values.replicas 1) -}}
    {{- include "coracle.warn" (list . "a member that loses its volume needs root's rights to rejoin: put the password of the primary's root into rootPassword.secret.") -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The Secrets for the primary, as JSON, by the name of their volume and their directory. */}}
{{- define "coracle.standbyVolumes" -}}
{{- $standby := .Values.standby -}}
{{- $volumes := dict -}}
{{- with $standby.caSecret -}}
  {{- $_ := set $volumes "standby-ca" (dict "secretName" . "items" (list (dict "key" "ca.crt" "path" "ca.crt"))) -}}
{{- end -}}
{{- with $standby.certificateSecret -}}
  {{- $_ := set $volumes "standby-certificate" (dict "secretName" .) -}}
{{- end -}}
{{- with $standby.passwordSecret -}}
  {{- $item := dict "key" ($standby.passwordKey | default "password") "path" "password" -}}
  {{- $_ := set $volumes "standby-password" (dict "secretName" . "items" (list $item)) -}}
{{- end -}}
{{- toJson $volumes -}}
{{- end -}}
