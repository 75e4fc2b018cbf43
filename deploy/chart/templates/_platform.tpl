{{/* The pod's image and user, which also depend on a parent chart and on the platform. */}}

{{- define "coracle.image" -}}
{{- $image := .Values.image -}}
{{- $name := $image.repository -}}
{{- with .Values.global.imageRegistry | default $image.registry -}}
  {{- $registry := print (trimSuffix "/" .) "/" -}}
  {{- if not (hasPrefix $registry $name) -}}
    {{- /* As for a container engine, a first part with a dot or a port is a registry. */ -}}
    {{- $name = print $registry (regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $name "") -}}
  {{- end -}}
{{- end -}}

{{- $tag := include "coracle.text" ($image.tag | default "") -}}
{{- if and (kindIs "float64" $image.tag) (contains "." $tag) -}}
  {{- fail "Put image.tag in quotes: YAML reads 0.10 as the number 0.1." -}}
{{- end -}}
{{- if regexMatch "^@?sha[0-9]+:" $tag -}}
  {{- $name = print $name "@" (trimPrefix "@" $tag) -}}
{{- else if regexMatch ":[^/]*$" $name -}}
  {{- if $tag -}}
    {{- fail "image.repository ends with a tag or a digest. Remove that, or image.tag." -}}
  {{- end -}}
{{- else if or $tag (not $image.digest) -}}
  {{- $name = print $name ":" ($tag | default .Chart.AppVersion) -}}
{{- end -}}
{{- with $image.digest -}}
  {{- $name = print $name "@" (trimPrefix "@" .) -}}
{{- end -}}
{{- if regexMatch "@.*@" $name -}}
  {{- fail (printf "The image %s has two digests. Keep only image.digest." $name) -}}
{{- end -}}
{{- /*
The API server accepts any string here, and only the kubelet rejects it. Tools such as Kustomize
replace images by name, so almost anything can be a placeholder.
*/ -}}
{{- if not (regexMatch `^([-.\w]+(:[0-9]+)?/|\[[0-9a-fA-F:]+\](:[0-9]+)?/)?([a-z0-9][-._a-z0-9]*/)*[a-z0-9][-._a-z0-9]*(:\w[-.\w]{0,127})?(@\S+)?$` $name) -}}
  {{- $message := printf "%q is not an image reference: set image.repository to a lowercase REGISTRY/NAME without a scheme, and image.tag to letters, digits, dots and hyphens." $name -}}
  {{- /* A leading slash remains of an unset $REGISTRY. */ -}}
  {{- if regexMatch "^(/|https?://)" $name }}{{ fail $message }}{{ end -}}
  {{- include "coracle.warn" (list . (print "unless a post-renderer or a webhook replaces it, " $message)) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "coracle.pullSecrets" -}}
{{- $secrets := list -}}
{{- range $given := list .Values.global.imagePullSecrets .Values.image.pullSecrets | compact -}}
  {{- range kindIs "slice" $given | ternary $given (list $given) | compact -}}
    {{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" .)) -}}
  {{- end -}}
{{- end -}}
{{- with uniq $secrets }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/*
OpenShift gives each namespace its own IDs, and by default refuses a pod that asks for others. So
"auto" leaves the chart's default IDs out there. It keeps IDs that the user has chosen, and those
with which pods already run, because the files of a backup's claim belong to them.
*/}}
{{- define "coracle.podSecurityContext" -}}
{{- $context := deepCopy (.Values.podSecurityContext | default dict) -}}
{{- /* `global` belongs to the parent chart, so it can have any form. */ -}}
{{- $mode := .Values.global -}}
{{- range list "compatibility" "openshift" "adaptSecurityContext" -}}
  {{- $mode = get (kindIs "map" $mode | ternary $mode dict) . -}}
{{- end -}}
{{- $mode = $mode | default "auto" | toString -}}
{{- $isOpenShift := .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- $adapts := and (eq $mode "auto") $isOpenShift -}}
{{- $inUse := dict -}}
{{- if $adapts -}}
  {{- $pod := lookup "v1" "Pod" .Release.Namespace (print (include "coracle.name" .) "-0") -}}
  {{- $inUse = dig "spec" "securityContext" dict $pod -}}
{{- end -}}
{{- range $field := list "runAsUser" "runAsGroup" "fsGroup" -}}
  {{- $isDefault := eq (get $context $field | int) 65532 -}}
  {{- $isInUse := eq (get $inUse $field | int) 65532 -}}
  {{- if or (eq $mode "force") (and $adapts $isDefault (not $isInUse)) -}}
    {{- $_ := unset $context $field -}}
  {{- end -}}
{{- end -}}
{{- range $field, $value := $context -}}
  {{- if kindIs "invalid" $value }}{{ $_ := unset $context $field }}{{ end -}}
{{- end -}}
{{- /* Many charts have the switch `enabled` here. */ -}}
{{- eq (toString $context.enabled) "false" | ternary dict (omit $context "enabled") | toYaml -}}
{{- end -}}
