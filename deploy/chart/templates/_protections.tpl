{{/*
A protection that the values ask for is in force, or the chart fails.

These values have no defaults in values.yaml, because only then can a template tell a key that the
user left out from one that an unset variable left blank. Their defaults are applied here.
*/}}

{{- define "coracle.readProtections" -}}
{{- $values := .Values -}}
{{- include "coracle.readSection" (dict "root" . "name" "tls" "sources" (list "secret" "issuer.name" "issuer.create") "defaults" (dict "clientCertAuth" true)) -}}
{{- include "coracle.readSection" (dict "root" . "name" "rootPassword" "sources" (list "secret") "defaults" (dict "key" "password")) -}}
{{- include "coracle.readSection" (dict "root" . "name" "backup" "sources" (list "s3" "claim") "defaults" (dict "retention" "168h" "startFromBackup" true)) -}}

{{- range list "auditLog" "admissionPolicy" "startFromSnapshot" -}}
  {{- if hasKey $values . }}{{ include "coracle.rejectBlank" (list . (get $values .)) }}{{ end -}}
{{- end -}}
{{- range list "limits" "networkPolicy" "podSecurityContext" -}}
  {{- include "coracle.rejectBlank" (list . (get $values .)) -}}
{{- end -}}
{{- include "coracle.rejectBlank" (list "networkPolicy.enabled" $values.networkPolicy.enabled) -}}
{{- include "coracle.rejectBlank" (list "podSecurityContext.runAsNonRoot" $values.podSecurityContext.runAsNonRoot) -}}
{{- range $section, $key := dict "limits" "rules" "networkPolicy" "allowFrom" -}}
  {{- if hasKey (get $values $section) $key -}}
    {{- include "coracle.rejectBlank" (list (print $section "." $key) (index $values $section $key)) -}}
  {{- end -}}
{{- end -}}
{{- /* Annotations make a load balancer internal, and give the members their role for S3. */ -}}
{{- range $section, $matters := dict "service" (eq (toString $values.service.type) "LoadBalancer") "serviceAccount" true -}}
  {{- range $key, $value := (get $values $section).annotations -}}
    {{- if $matters }}{{ include "coracle.rejectBlank" (list (print $section ".annotations." $key) $value) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coracle.isBlank" -}}
{{- if or (kindIs "invalid" .) (eq (toString . | trim) "") }}true{{ end -}}
{{- end -}}

{{/* Takes a value's name and the value. */}}
{{- define "coracle.rejectBlank" -}}
{{- $choices := dict
  "backup.encryptTo" "a list of public keys, or [] for no encryption"
  "backup.credentialsSecret" "a Secret's name, or false for no Secret"
  "limits.rules" "a list of rules, or [] for no limits"
-}}
{{- if include "coracle.isBlank" (last .) -}}
  {{- fail (printf "%s is empty: give it %s." (first .) (get $choices (first .) | default "a value, or remove the key")) -}}
{{- end -}}
{{- end -}}

{{/*
Checks the section .name, which any of its .sources enables, and applies its .defaults. Afterwards a
disabled section has no source, and `enabled` is false only if the user has said so.
*/}}
{{- define "coracle.readSection" -}}
{{- $name := .name -}}
{{- $given := get .root.Values $name -}}
{{- $toDisable := printf "or set %s.enabled=false" $name -}}
{{- /* An empty map counts too. Helm can leave one behind when it deletes a null key. */ -}}
{{- if and (hasKey .root.Values $name) (not $given) -}}
  {{- fail (printf "%s is empty: set %s.%s, %s." $name $name (join (printf " or %s." $name) .sources) $toDisable) -}}
{{- end -}}
{{- $section := $given | default dict -}}
{{- $keys := omit $section "issuer" -}}
{{- range $key, $value := $section.issuer }}{{ $_ := set $keys (print "issuer." $key) $value }}{{ end -}}
{{- if and (hasKey $section "issuer") (not $section.issuer) }}{{ $_ := set $keys "issuer.name" "" }}{{ end -}}
{{- $source := "" -}}
{{- range .sources }}{{ if get $keys . }}{{ $source = . }}{{ end }}{{ end -}}

{{- if eq (toJson $section.enabled) "false" -}}
  {{- if $source -}}
    {{- fail (printf "%s.%s has no effect with %s.enabled=false: clear it, or set %s.enabled=true." $name $source $name $name) -}}
  {{- end -}}
  {{- $section = dict "enabled" false -}}
{{- else -}}
  {{- range .sources -}}
    {{- if and (not $source) (hasKey $keys .) (include "coracle.isBlank" (get $keys .)) -}}
      {{- fail (printf "%s.%s is empty: give it a value, %s." $name . $toDisable) -}}
    {{- end -}}
  {{- end -}}
  {{- range $key, $value := $keys -}}
    {{- /* These blanks lose nothing: another source replaces them, or nothing needs them. */ -}}
    {{- $isSpare := or (has $key $.sources) (and $source (eq $key "identitySecret")) (and (eq $source "claim") (eq $key "credentialsSecret")) -}}
    {{- if not $isSpare -}}
      {{- include "coracle.rejectBlank" (list (print $name "." $key) $value) -}}
    {{- end -}}
    {{- if and $value (not $source) -}}
      {{- fail (printf "%s.%s has no effect alone: set %s.%s, %s." $name $key $name (join (printf " or %s." $name) $.sources) $toDisable) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $key, $value := .defaults -}}
  {{- if not (hasKey $section $key) }}{{ $_ := set $section $key $value }}{{ end -}}
{{- end -}}
{{- $_ := set .root.Values $name $section -}}
{{- end -}}

{{/*
Takes the root context and the installed container. A plain upgrade forgets all values, and
--reset-then-reuse-values deletes those that are null, so only an explicit value ends a protection.
*/}}
{{- define "coracle.checkKeptProtections" -}}
{{- $root := first . -}}
{{- $values := $root.Values -}}
{{- $installed := dict "extraArgs" (last .).command "extraEnv" (last .).env -}}
{{- $hasNoBackup := eq (toJson $values.backup.enabled) "false" -}}
{{- range list
  (dict "flag" "backup-to" "value" "backup.s3 or backup.claim" "off" "backup.enabled=false" "isOff" $hasNoBackup)
  (dict "flag" "backup-encrypt-to" "value" "backup.encryptTo" "off" "it to []" "isOff" (or $hasNoBackup (hasKey $values.backup "encryptTo")))
  (dict "flag" "standby-of" "value" "standby.endpoints" "off" "standby.enabled=false" "isOff" (eq (toJson $values.standby.enabled) "false"))
  (dict "flag" "audit-log" "value" "auditLog" "off" "auditLog=false" "isOff" (hasKey $values "auditLog"))
-}}
  {{- $isKept := or (hasKey $root.Settings .flag) (include "coracle.hasExtraFlag" (list $values .flag)) -}}
  {{- if and (include "coracle.hasExtraFlag" (list $installed .flag)) (not $isKept) (not .isOff) -}}
    {{- include "coracle.rejectLoss" . -}}
  {{- end -}}
{{- end -}}
{{- if not (hasKey $values.limits "rules") -}}
  {{- $map := lookup "v1" "ConfigMap" $root.Release.Namespace (print (include "coracle.name" $root) "-limits") -}}
  {{- if (dig "data" "limits.yaml" "" $map | fromYaml).limits -}}
    {{- include "coracle.rejectLoss" (dict "value" "limits.rules" "off" "it to []") -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coracle.rejectLoss" -}}
{{- fail (printf "This upgrade would drop %s: pass it again, as --reset-then-reuse-values does, or set %s." .value .off) -}}
{{- end -}}
