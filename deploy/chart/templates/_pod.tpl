{{/* Rejects values with which Kubernetes would not create or start the pods. */}}

{{- define "coracle.checkPod" -}}
{{- include "coracle.checkVolumes" . -}}
{{- include "coracle.checkResources" . -}}
{{- $context := include "coracle.podSecurityContext" . | fromYaml -}}
{{- if and $context.runAsNonRoot (eq (toString $context.runAsUser) "0") -}}
  {{- fail "podSecurityContext.runAsUser is 0, which runAsNonRoot forbids: choose another user, or set podSecurityContext.runAsNonRoot=false." -}}
{{- end -}}
{{- end -}}

{{- define "coracle.checkVolumes" -}}
{{- $paths := dict "data" "/var/lib/coracle" "scratch" "/tmp" "limits" "/etc/coracle/limits" -}}
{{- if .Values.tls.secret }}{{ $_ := set $paths "tls" "/etc/coracle/tls" }}{{ end -}}
{{- if .Values.rootPassword.secret }}{{ $_ := set $paths "root" "/etc/coracle/root" }}{{ end -}}
{{- if .Values.backup.claim }}{{ $_ := set $paths "backup" "/var/backups/coracle" }}{{ end -}}
{{- if .Values.backup.identitySecret }}{{ $_ := set $paths "identity" "/etc/coracle/backup" }}{{ end -}}
{{- range $volume, $_ := include "coracle.standbyVolumes" . | fromJson -}}
  {{- $_ = set $paths $volume (print "/etc/coracle/" $volume) -}}
{{- end -}}
{{- $names := keys $paths -}}
{{- range .Values.extraVolumes -}}
  {{- /* The StatefulSet's claim replaces a volume called data. */ -}}
  {{- if and (has .name $names) (ne .name "data") -}}
    {{- fail (printf "The pod already has a volume called %s: rename the one in extraVolumes." .name) -}}
  {{- end -}}
  {{- $names = append $names .name -}}
{{- end -}}
{{- /* Kubernetes compares paths as strings, so it accepts /tmp/ beside /tmp. */ -}}
{{- $mounted := values $paths -}}
{{- range .Values.extraVolumeMounts -}}
  {{- if not (has .name $names) -}}
    {{- include "coracle.warn" (list $ (printf "extraVolumeMounts names the unknown volume %s. Unless a webhook injects it, add it to extraVolumes." .name)) -}}
  {{- end -}}
  {{- if has .mountPath $mounted -}}
    {{- fail (printf "The pod already has a volume at %s: choose another mountPath in extraVolumeMounts." .mountPath) -}}
  {{- end -}}
  {{- $mounted = append $mounted .mountPath -}}
  {{- $path := print "/" .mountPath | clean -}}
  {{- range $volume, $own := omit $paths "scratch" ($.Values.limits.rules | empty | ternary "limits" "") -}}
    {{- /* A directory in the data volume can have its own volume, as for the WAL. */ -}}
    {{- if or (eq $path $own) (and (ne $volume "data") (hasPrefix (print $own "/") $path)) -}}
      {{- fail (printf "%s in extraVolumeMounts would hide files of the volume %s: choose another mountPath." $path $volume) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coracle.checkResources" -}}
{{- $resources := .Values.resources | default dict -}}
{{- $requests := $resources.requests | default dict -}}
{{- $limits := $resources.limits | default dict -}}
{{- range $kind, $amounts := dict "requests" $requests "limits" $limits -}}
  {{- range $resource, $amount := $amounts -}}
    {{- $text := include "coracle.text" $amount | trim -}}
    {{- if not (regexMatch `^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$` $text) -}}
      {{- include "coracle.rejectValue" (list $ $text (printf "resources.%s.%s is %q, which Kubernetes cannot read: write a quantity such as 500m for CPU, or 4Gi for memory." $kind $resource $text)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $resource, $amount := $limits -}}
  {{- $text := include "coracle.text" $amount | trim -}}
  {{- $limit := include "coracle.number" $text | float64 -}}
  {{- $request := include "coracle.text" (get $requests $resource | default 0) | trim -}}
  {{- if include "coracle.hasPlaceholder" $text -}}
  {{- else if and (eq $resource "memory") (gt $limit 0.0) (lt $limit 1e6) -}}
    {{- fail (printf "resources.limits.memory is %s, which is less than a megabyte: write a size such as 512Mi or 4Gi." $text) -}}
  {{- else if gt (include "coracle.number" $request | float64) $limit -}}
    {{- fail (printf "resources.limits.%s is %s, below the request of %s: raise it, or lower resources.requests.%s." $resource $text $request $resource) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
