{{- include "coracle.readValues" . -}}
{{- include "coracle.checkFlags" . -}}
{{- if .Values.networkPolicy.enabled }}
{{- $from := include "coracle.admittedClients" . | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "coracle.name" . }}-members
  {{- include "coracle.metadata" . | nindent 2 }}
  annotations:
    # The next upgrade reads this (coracle.admittedClients).
    coracle/clients: {{ $from.mode }}
spec:
  podSelector:
    matchLabels: { {{ include "coracle.selector" . }} }
  policyTypes: [Ingress]
  # Kubernetes always admits the kubelet's probes.
  ingress:
    # Members also use each other's client port, to join.
    - from:
        - podSelector:
            matchLabels: { {{ include "coracle.selector" . }} }
    {{- /* An empty `from` would admit everyone. */}}
    {{- if or (eq $from.mode "all") $from.peers }}
    - ports:
        {{- range include "coracle.admittedPorts" . | fromJsonArray }}
        - { port: {{ . }}, protocol: TCP }
        {{- end }}
      {{- with $from.peers }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
