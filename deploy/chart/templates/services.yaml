{{- include "coracle.readValues" . -}}
{{- include "coracle.checkServiceType" . -}}
{{- $type := .Values.service.type | default "ClusterIP" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "coracle.name" . }}-peers
  {{- include "coracle.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { {{ include "coracle.selector" . }} }
  # A mesh must pass the bytes on: clients speak gRPC and HTTP/1.1, and members neither.
  ports:
    - { name: client, port: 2379, appProtocol: tcp }
    - { name: peer, port: 2380, appProtocol: tcp }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "coracle.name" . | quote }}
  {{- include "coracle.metadata" . | nindent 2 }}
  {{- /* The next upgrade reads this annotation (coracle.checkServiceType). */}}
  annotations:
    {{- merge (dict "coracle/type" $type) (.Values.service.annotations | default dict) | toYaml | nindent 4 }}
spec:
  type: {{ $type }}
  selector: { {{ include "coracle.selector" . }} }
  ports:
    - { name: client, port: 2379, appProtocol: tcp }
