{{- include "coracle.readValues" . -}}
{{- $labels := merge (dict) (.Values.prometheus.labels | default dict) (include "coracle.labels" . | fromYaml) }}
{{- if .Values.prometheus.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "coracle.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: { {{ include "coracle.selector" . }} }
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # etcd's own alerts and dashboards select only jobs with "etcd" in their names.
        - targetLabel: job
          replacement: etcd/{{ .Release.Namespace }}/{{ include "coracle.name" . }}
{{- end }}
{{- if .Values.prometheus.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "coracle.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  {{- .Files.Get "rules.yaml" | nindent 2 }}
{{- end }}
