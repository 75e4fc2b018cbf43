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
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "coracle.name" . | quote }}
  {{- include "coracle.metadata" . | nindent 2 }}
spec:
  selector: { {{ include "coracle.selector" . }} }
  ports:
    - { name: client, port: 2379 }
