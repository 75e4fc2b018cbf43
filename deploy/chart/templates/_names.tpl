{{/*
Names and labels. With the release "coracle", the names, the selector and the peer URLs are those of
kubernetes/stateful-set.yaml, so that the chart can take over its members.
*/}}

{{- define "coracle.name" -}}
{{- $suffix := ternary "" "-coracle" (contains "coracle" .Release.Name) -}}
{{- .Values.fullnameOverride | default (print .Release.Name $suffix) -}}
{{- end -}}

{{- define "coracle.scheme" -}}
{{- if .Values.tls.secret }}https{{ else }}http{{ end -}}
{{- end -}}

{{- define "coracle.selector" -}}
app: {{ include "coracle.name" . | quote }}
{{- end -}}

{{- define "coracle.labels" -}}
{{ include "coracle.selector" . }}
app.kubernetes.io/name: coracle
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "coracle.podLabels" -}}
{{- merge (include "coracle.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml -}}
{{- end -}}

{{- define "coracle.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "coracle.labels" . | nindent 2 }}
{{- end -}}
