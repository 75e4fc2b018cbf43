{{- include "coracle.readValues" . -}}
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
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type | default "ClusterIP" }}
  selector: { {{ include "coracle.selector" . }} }
  ports:
    - { name: client, port: 2379, appProtocol: tcp }
