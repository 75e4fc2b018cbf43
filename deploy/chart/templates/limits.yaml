{{- include "coracle.readValues" . -}}
# The file exists also without rules, so that the first rule needs no restart.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "coracle.name" . }}-limits
  {{- include "coracle.metadata" . | nindent 2 }}
data:
  limits.yaml: |
    {{- dict "mode" .Values.limits.mode "limits" (.Values.limits.rules | default list) | toYaml | nindent 4 }}
