{{/*
Rejects entries of extraArgs and extraEnv that blank, override, misspell or defeat a security or
backup flag. The state and its settings are those of _flags.tpl.
*/}}

{{- define "coracle.isProtective" -}}
{{- if regexMatch `^(backup-.+|start-from-.+|root-password-file|audit-log|limits-file|standby-of|standby-trusted-ca-file|join-cacert|cipher-suites|tls-min-version|(peer-)?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls)|(client|peer)-(crl-file|cert-allowed-.+))$` . }}true{{ end -}}
{{- end -}}

{{/* Takes a setting; returns its value, "true" for any spelling of that, or nothing if it is off. */}}
{{- define "coracle.effect" -}}
{{- $value := (. | default dict).value | default "" -}}
{{- if regexMatch "(?i)^([1ty]|true|yes|on)$" $value }}true{{ else if not (regexMatch "(?i)^([0fn]|false|no|off)$" $value) }}{{ $value }}{{ end -}}
{{- end -}}

{{/* Takes the state, a flag's name and its next setting, which replaces an earlier one. */}}
{{- define "coracle.recordSetting" -}}
{{- $state := first . -}}
{{- $name := index . 1 -}}
{{- $setting := last . -}}
{{- /* A blank flag of etcd's own means that it is not set. */ -}}
{{- if and (include "coracle.rejectsBlank" $name) (regexMatch `^[\s,]*$` $setting.value) -}}
  {{- $wanted := get (dict "backup-to" "a destination" "backup-encrypt-to" "a public key" "root-password-file" "a file" "limits-file" "a file" "audit-log" "a file or stdout") $name -}}
  {{- fail (printf "%s is empty: give it %s, or remove it." $setting.source ($wanted | default "a value")) -}}
{{- end -}}
{{- $earlier := get $state.settings $name -}}
{{- $effect := include "coracle.effect" $earlier -}}
{{- /* The members combine all keys, and a file without rules protects nothing. */ -}}
{{- $isHarmless := or (eq $name "backup-encrypt-to") (and (eq $name "limits-file") (not $state.root.Values.limits.rules)) -}}
{{- if and $effect (include "coracle.isProtective" $name) (not $isHarmless) (ne $effect (include "coracle.effect" $setting)) -}}
  {{- $fix := $earlier.isOfChart | ternary (include "coracle.valueOfFlag" $name) "keep only one of them" -}}
  {{- fail (printf "%s overrides an earlier --%s: %s." $setting.source $name $fix) -}}
{{- end -}}
{{- $_ := set $state.settings $name $setting -}}
{{- end -}}

{{- define "coracle.rejectsBlank" -}}
{{- if regexMatch "^(backup-.+|start-from-.+|root-password-file|audit-log|limits-file|standby-of)$" . }}true{{ end -}}
{{- end -}}

{{/* The members ignore unknown variables, and Kubernetes lets the last of two entries win. */}}
{{- define "coracle.checkProtectiveVariables" -}}
{{- $values := .root.Values -}}
{{- $seen := dict -}}
{{- range $variable := $values.extraEnv -}}
  {{- $name := regexReplaceAll "^(etcd|coracle)-" (lower .name | replace "_" "-") "" -}}
  {{- $isRead := and (hasKey $.flags $name) (eq .name (include "coracle.variableOfFlag" $name)) -}}
  {{- $from := .valueFrom | default dict -}}
  {{- if not $isRead -}}
    {{- $isReferenced := contains (printf "$(%s)" .name) (list $values.extraArgs $values.extraEnv $values.backup.s3 | toJson) -}}
    {{- if and (regexMatch "(?i)^(etcd|coracle)[-_]" .name) (not $isReferenced) -}}
      {{- with include "coracle.similarProtection" (list $.flags $name) -}}
        {{- fail (printf "The members ignore %s in extraEnv: write %s, or remove it." $variable.name (include "coracle.variableOfFlag" .)) -}}
      {{- end -}}
    {{- end -}}
  {{- else if not (include "coracle.isProtective" $name) -}}
  {{- else if ($from.secretKeyRef | default $from.configMapKeyRef | default dict).optional -}}
    {{- fail (printf "%s in extraEnv is optional, so the members could start without it: remove `optional`." .name) -}}
  {{- else if and (hasKey $seen .name) (ne (get $seen .name) (toJson .)) -}}
    {{- fail (printf "%s in extraEnv overrides an earlier entry: keep only one of them." .name) -}}
  {{- end -}}
  {{- $_ := set $seen .name (toJson .) -}}
{{- end -}}
{{- end -}}

{{- define "coracle.variableOfFlag" -}}
{{- print "ETCD_" . | upper | replace "-" "_" -}}
{{- end -}}

{{/*
Takes the flags and a name. Returns a protective flag that differs from the name in at most two
adjacent characters, or only by its last word.
*/}}
{{- define "coracle.similarProtection" -}}
{{- $name := last . -}}
{{- $found := list -}}
{{- range $flag, $_ := first . -}}
  {{- if include "coracle.isProtective" $flag -}}
    {{- $forms := list (regexReplaceAll "^(.+-.+)-[a-z]+$" $flag "${1}") -}}
    {{- range $start := until (sub (len $flag) 1 | int) -}}
      {{- $forms = append $forms (print (substr 0 $start $flag) ".{0,3}" (substr (add $start 2 | int) -1 $flag)) -}}
    {{- end -}}
    {{- if regexMatch (printf "^(%s)$" (join "|" $forms)) $name }}{{ $found = append $found $flag }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- has $name $found | ternary $name (first $found | default "") -}}
{{- end -}}

{{/* The chart cannot read a configuration file, so it cannot know whether that repeats a flag. */}}
{{- define "coracle.checkConfigFile" -}}
{{- $values := .root.Values -}}
{{- $lost := list -}}
{{- range $name, $_ := .flags -}}
  {{- $isAsked := or (include "coracle.effect" (get $.settings $name)) (include "coracle.hasExtraFlag" (list $values $name)) -}}
  {{- if and $isAsked (include "coracle.isProtective" $name) (or (ne $name "limits-file") $values.limits.rules) -}}
    {{- $lost = append $lost (print "--" $name) -}}
  {{- end -}}
{{- end -}}
{{- with $lost -}}
  {{- fail (printf "--config-file or ETCD_CONFIG_FILE would override %s: move the file's settings to extraArgs." (join ", " .)) -}}
{{- end -}}
{{- include "coracle.warn" (list .root "--config-file replaces all of the chart's flags. The file must repeat them, and the members exit if it lacks limits-file.") -}}
{{- end -}}

{{/* Rejects a flag that lacks the flag which gives it an effect. */}}
{{- define "coracle.checkPrerequisites" -}}
{{- $needs := dict
  "^(backup-.+|start-from-backup)$" "backup-to"
  "^standby-(user|.+-file)$" "standby-of"
  "^client-(cert-auth|crl-file|cert-allowed-.+)$" "trusted-ca-file"
  "^peer-(client-cert-auth|crl-file|cert-allowed-.+)$" "peer-trusted-ca-file"
-}}
{{- range $name, $setting := .settings -}}
  {{- range $pattern, $needed := $needs -}}
    {{- if and (regexMatch $pattern $name) (include "coracle.effect" $setting) (not (include "coracle.effect" (get $.settings $needed))) -}}
      {{- fail (printf "%s has no effect without --%s: set that too, or remove it." $setting.source $needed) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes the state, the prefix of one side's TLS flags, and the flags of that side's listeners. */}}
{{- define "coracle.checkListeners" -}}
{{- $state := first . -}}
{{- $prefix := index . 1 -}}
{{- $needsTls := or $state.root.Values.tls.secret (include "coracle.effect" (get $state.settings (print $prefix "client-cert-auth"))) -}}
{{- $mayHaveTls := $state.mayHaveMoreSettings -}}
{{- range $name := last . -}}
  {{- range regexFindAll `[^\s,]+` (dig $name "value" "" $state.settings | lower) -1 -}}
    {{- if not (regexMatch "^(http|unix):" .) -}}
      {{- $mayHaveTls = true -}}
    {{- else if and $needsTls (hasPrefix "http:" .) (not (include "coracle.isLoopback" .)) -}}
      {{- fail (printf "--%s has %s, which bypasses TLS and --%sclient-cert-auth: use https, or a loopback address." $name . $prefix) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $urls := first (last .) -}}
{{- $files := list "cert-file" "key-file" "trusted-ca-file" "auto-tls" -}}
{{- if $prefix }}{{ $files = concat $files (list "client-cert-file" "client-key-file") }}{{ end -}}
{{- range $files -}}
  {{- if and (not $mayHaveTls) (include "coracle.effect" (get $state.settings (print $prefix .))) -}}
    {{- fail (printf "--%s%s has no effect, because --%s has no https URL: use the tls values, or add such a URL." $prefix . $urls) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The members accept the values of etcd's sample configuration file without TLS. */}}
{{- define "coracle.checkTlsPolicy" -}}
{{- $mayHaveTls := .mayHaveMoreSettings -}}
{{- range $name, $setting := .settings -}}
  {{- if regexMatch "^listen-.+-urls$" $name -}}
    {{- range regexFindAll `[^\s,]+` (lower $setting.value) -1 -}}
      {{- if not (regexMatch "^(http|unix):" .) }}{{ $mayHaveTls = true }}{{ end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $sample := dict "tls-min-version" "TLS1.2" "tls-max-version" "TLS1.3" "cipher-suites" "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384" -}}
{{- range $name, $accepted := $sample -}}
  {{- $value := dig $name "value" "" $.settings | nospace -}}
  {{- if not (or $mayHaveTls (has $value (list "" $accepted)) (contains "$(" $value)) -}}
    {{- fail (printf "--%s has no effect, because the members have no https URL: use the tls values, or remove it." $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coracle.isLoopback" -}}
{{- if regexMatch `(?i)://(127\.[0-9.]+|localhost|\[::1\])(:|$)` . }}true{{ end -}}
{{- end -}}
