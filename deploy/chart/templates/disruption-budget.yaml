{{- include "coracle.readValues" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "coracle.name" . | quote }}
  {{- include "coracle.metadata" . | nindent 2 }}
  {{- if .Values.admissionPolicy }}
  annotations:
    # The next upgrade reads this, because it may lack the right to look for the policy itself.
    coracle/admission-policy: "true"
  {{- end }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { {{ include "coracle.selector" . }} }
