{{- include "coracle.readValues" . -}}
{{- if .Values.admissionPolicy }}
{{- $name := include "coracle.name" . }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}
  labels:
    {{- include "coracle.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ .Release.Namespace | quote }} }
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ quote $name }}]
  validations:
    # A Scale with no replicas lacks the field.
    - expression: object.spec.?replicas.orValue(0) >= oldObject.spec.?replicas.orValue(0)
      message: >-
        Stopped pods would remain voters. To shrink the cluster, delete the StatefulSet with
        --cascade=orphan, remove each surplus member with `etcdctl member remove`, delete its pod
        and its claim, and apply the chart again.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}
  labels:
    {{- include "coracle.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}.{{ .Release.Namespace }}
  validationActions: [Deny]
{{- end }}
