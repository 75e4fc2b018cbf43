{{/*
Brings each value into one spelling. Every template begins with "coracle.readValues", which replaces
.Values by a converted copy.

Any value that the schema does not require can be missing: Helm deletes one that is set to null.
*/}}

{{- define "coracle.readValues" -}}
{{- if not .HasReadValues -}}
  {{- $values := deepCopy .Values -}}
  {{- $_ := set . "Values" $values -}}
  {{- $_ = set . "HasReadValues" true -}}
  {{- range list "global" "console" "prometheus" "service" "serviceAccount" -}}
    {{- $_ = set $values . (get $values . | default dict) -}}
  {{- end -}}
  {{- $_ = set $values "replicas" (int $values.replicas) -}}
  {{- include "coracle.readSwitches" $values -}}
  {{- include "coracle.readProtections" . -}}
  {{- include "coracle.readStandby" . -}}
  {{- include "coracle.readTexts" $values -}}
  {{- include "coracle.readSizes" $values -}}
  {{- include "coracle.readResources" ($values.resources | default dict) -}}
  {{- include "coracle.readRetentions" $values -}}
  {{- include "coracle.readLimits" $values.limits -}}
  {{- include "coracle.readIssuer" . -}}
  {{- include "coracle.readServiceAccount" . -}}
  {{- include "coracle.readAdmissionPolicy" . -}}
{{- end -}}
{{- end -}}

{{/* The other templates ask only tls.secret whether TLS is enabled. */}}
{{- define "coracle.readIssuer" -}}
{{- $tls := .Values.tls -}}
{{- $issuer := $tls.issuer | default dict -}}
{{- $_ := set $issuer "kind" ($issuer.kind | default "Issuer") -}}
{{- $_ = set $issuer "group" ($issuer.group | default "cert-manager.io") -}}
{{- $_ = set $tls "issuer" $issuer -}}
{{- if $issuer.create -}}
  {{- $own := print (include "coracle.name" .) "-ca" -}}
  {{- if or (ne ($issuer.name | default $own) $own) (ne $issuer.kind "Issuer") (ne $issuer.group "cert-manager.io") -}}
    {{- fail "tls.issuer.create contradicts tls.issuer.name, kind or group: use either the chart's CA or your own issuer." -}}
  {{- else if eq (toString $tls.secret) $own -}}
    {{- fail (printf "tls.secret would overwrite the CA in the Secret %s: choose another name." $own) -}}
  {{- end -}}
  {{- $_ = set $issuer "name" $own -}}
{{- end -}}
{{- if and $issuer.name (not $tls.secret) -}}
  {{- $_ = set $tls "secret" (print (include "coracle.name" .) "-tls") -}}
{{- end -}}
{{- end -}}

{{- define "coracle.readServiceAccount" -}}
{{- $account := .Values.serviceAccount -}}
{{- if and $account.annotations (not $account.create) -}}
  {{- fail "serviceAccount.annotations apply only to an account that the chart creates: set serviceAccount.create=true." -}}
{{- end -}}
{{- $default := empty $account.create | ternary "" (include "coracle.name" .) -}}
{{- $_ := set .Values "serviceAccountName" ($account.name | default $default) -}}
{{- end -}}

{{/* In a condition, the text "false" would count as true. */}}
{{- define "coracle.readSwitches" -}}
{{- range $section := list . .tls (.tls | default dict).issuer .rootPassword .backup .standby .networkPolicy .console .prometheus .serviceAccount | compact -}}
  {{- range list "startFromSnapshot" "admissionPolicy" "auditLog" "clientCertAuth" "compress" "startFromBackup" "credentialsSecret" "enabled" "write" "podMonitor" "rules" "create" "skipCheck" -}}
    {{- if eq (get $section . | toString) "false" -}}
      {{- $_ := set $section . false -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Kubernetes wants texts in these places, also for 2381 and true. */}}
{{- define "coracle.readTexts" -}}
{{- range $labels := list .podAnnotations .podLabels .nodeSelector .prometheus.labels .service.annotations .serviceAccount.annotations -}}
  {{- range $key, $value := $labels -}}
    {{- if kindIs "invalid" $value -}}
      {{- $_ := unset $labels $key -}}
    {{- else -}}
      {{- $_ := set $labels $key (include "coracle.text" $value) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $entry := concat (.extraEnv | default list) (.tolerations | default list) -}}
  {{- if not (kindIs "invalid" $entry.value) -}}
    {{- $_ := set $entry "value" (include "coracle.text" $entry.value) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* A number from a file of values is a float, which would be printed as 1e+06. */}}
{{- define "coracle.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end -}}
{{- end -}}

{{- define "coracle.readSizes" -}}
{{- $quota := include "coracle.quantity" (dict "name" "quotaBytes" "value" .quotaBytes "minimum" 1) -}}
{{- $_ := set . "quotaBytes" (include "coracle.bytes" $quota) -}}
{{- $size := include "coracle.quantity" (dict "name" "storage.size" "value" .storage.size "minimum" 1000000) -}}
{{- $_ = set .storage "size" $size -}}
{{- end -}}

{{/* Helm keeps a null that has no default, and Kubernetes would read it as 0, below the request. */}}
{{- define "coracle.readResources" -}}
{{- range $amounts := list .requests .limits -}}
  {{- range $resource, $amount := $amounts -}}
    {{- if kindIs "invalid" $amount }}{{ $_ := unset $amounts $resource }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Writes the size .value as Kubernetes does: 8Gi for "8 GiB". */}}
{{- define "coracle.quantity" -}}
{{- $text := include "coracle.text" .value -}}
{{- $quantity := regexReplaceAll "K$" ($text | nospace | trimSuffix "B") "k" -}}
{{- $isSize := regexMatch `^[0-9]*\.?[0-9]+([eE]\+?[0-9]+| ?([kKMGTP]|[KMGTP]i)?B?)$` $text -}}
{{- if not (and $isSize (ge (include "coracle.bytes" $quantity | int64) (int64 .minimum))) -}}
  {{- fail (printf "%s is %q. Write a size such as 8Gi, 1.5Gi, 500M or 2147483648." .name $text) -}}
{{- end -}}
{{- $quantity -}}
{{- end -}}

{{/*
The bytes of a quantity, or 0 if there are too many for an int64. The API server stores
1.1Gi as 1181116006400m.
*/}}
{{- define "coracle.bytes" -}}
{{- $bytes := include "coracle.number" . | float64 -}}
{{- if lt $bytes 0x1p63 }}{{ floor $bytes | int64 }}{{ else }}0{{ end -}}
{{- end -}}

{{/* A quantity without its suffix: 0.5 for 500m. */}}
{{- define "coracle.number" -}}
{{- $units := dict "n" 1e-9 "u" 1e-6 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60 -}}
{{- $unit := regexFind "[A-Za-z]+$" . -}}
{{- mulf (trimSuffix $unit .) (get $units $unit | default 1) -}}
{{- end -}}

{{- define "coracle.readRetentions" -}}
{{- $part := `[0-9]*\.?[0-9]+(ms|[smhdw])` -}}
{{- $retention := include "coracle.text" .compaction.retention -}}
{{- if not (regexMatch "^[0-9]+$" $retention) -}}
  {{- /* As in etcd, the member would read 5m as 300 billion revisions, and never compact. */ -}}
  {{- if eq .compaction.mode "revision" -}}
    {{- fail "With compaction.mode=revision, set compaction.retention to a number of revisions." -}}
  {{- else if not (regexMatch (printf "^(%s)+$" $part) $retention) -}}
    {{- fail (printf "compaction.retention is %q. Write a time such as 5m, 1.5h or 7d." $retention) -}}
  {{- end -}}
  {{- /* This flag is etcd's, and has no days or weeks. */ -}}
  {{- $parts := list -}}
  {{- range regexFindAll $part $retention -1 -}}
    {{- $unit := regexFind "[a-z]+" . -}}
    {{- $hours := get (dict "d" 24 "w" 168) $unit -}}
    {{- $inHours := printf "%sh" (mulf (trimSuffix $unit .) $hours | toJson) -}}
    {{- $parts = append $parts (empty $hours | ternary . $inHours) -}}
  {{- end -}}
  {{- $retention = join "" $parts -}}
{{- end -}}
{{- $_ := set .compaction "retention" $retention -}}

{{- $time := `^(0|([0-9]*\.?[0-9]+ ?(ms|[smhdw]|(second|minute|hour|day|week)s?) ?)+)$` -}}
{{- $retention = include "coracle.text" .backup.retention -}}
{{- if not (regexMatch $time $retention) -}}
  {{- fail (printf "backup.retention is %q. Write a time such as 168h or 30d, or 0 to keep everything." $retention) -}}
{{- else if regexMatch `^(0*[1-9][0-9]{0,2} ?ms|0*\.[0-9]*[1-9][0-9]* ?s) ?$` $retention -}}
  {{- fail (printf "backup.retention is %s, and the members need at least 1s: write a time such as 168h or 30d." $retention) -}}
{{- end -}}
{{- end -}}

{{/* The file of limits has 2MiB for Kubernetes' 2Mi. */}}
{{- define "coracle.readLimits" -}}
{{- $_ := set . "mode" (.mode | default "enforce") -}}
{{- range $rule := .rules -}}
  {{- with get $rule "bytes-per-second" -}}
    {{- if kindIs "string" . -}}
      {{- $_ = set $rule "bytes-per-second" (regexReplaceAll "([kKMG]i?)$" . "${1}B") -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
