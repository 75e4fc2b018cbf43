{{- include "coracle.readValues" . -}}
{{- if .Values.tls.issuer.create }}
{{- include "coracle.checkOwnCa" . }}
{{- $name := include "coracle.name" . }}
{{- /*
The volumes and the clients' certificates outlive the release, so the CA does too. cert-manager may
be set to delete a Secret with its Certificate.
*/}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  {{- include "coracle.metadata" . | nindent 2 }}
  annotations: { helm.sh/resource-policy: keep }
spec: { selfSigned: {} }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  {{- include "coracle.metadata" . | nindent 2 }}
  annotations: { helm.sh/resource-policy: keep }
# Another name or key would invalidate every certificate, so no version of the chart may change this.
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-ca
  duration: 87600h
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { name: {{ $name }}-self-signed }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  {{- include "coracle.metadata" . | nindent 2 }}
  annotations: { helm.sh/resource-policy: keep }
spec: { ca: { secretName: {{ $name }}-ca } }
{{- end }}
