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
  {{- /* The next upgrade reads this annotation (coracle.readServiceType). */}}
  {{- $own := empty .Values.service.type | ternary (dict "coracle/omits-type" "true") dict }}
  {{- with merge $own (.Values.service.annotations | default dict) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.service.type }}
  type: {{ . }}
  {{- end }}
  selector: { {{ include "coracle.selector" . }} }
  ports:
    - { name: client, port: 2379, appProtocol: tcp }
