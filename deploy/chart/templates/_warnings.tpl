{{/*
The checks warn instead of failing if the pods can run with something that the chart cannot see: a
webhook, a post-renderer, a service mesh, or the members' data. NOTES.txt prints the warnings.
*/}}

{{/* Takes the root context and a message. */}}
{{- define "coracle.warn" -}}
{{- $root := first . -}}
{{- $_ := set $root "Warnings" (append ($root.Warnings | default list) (last .) | uniq) -}}
{{- end -}}

{{/* Takes the root context, an invalid value and a message. Fails unless it is a placeholder. */}}
{{- define "coracle.rejectValue" -}}
{{- if include "coracle.hasPlaceholder" (index . 1) -}}
  {{- include "coracle.warn" (list (first .) (print "unless a post-renderer or a webhook replaces the placeholder, " (last .))) -}}
{{- else -}}
  {{- fail (last .) -}}
{{- end -}}
{{- end -}}

{{/* Is not empty for the syntax of envsubst, template engines and tools that inject secrets. */}}
{{- define "coracle.hasPlaceholder" -}}
{{- if regexMatch `\$[{A-Z_]|<.+>|\{\{|__[A-Z]\w*__|^(vault|bao):|@azurekeyvault` . }}true{{ end -}}
{{- end -}}
