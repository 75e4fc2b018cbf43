{{- include "coracle.readValues" . -}}
{{- include "coracle.checkValues" . -}}
{{- include "coracle.checkPod" . -}}
{{- include "coracle.checkFlags" . -}}
{{- include "coracle.checkEtcd" . -}}
{{- include "coracle.checkInstalled" . -}}
{{- $name := include "coracle.name" . -}}
{{- $standbyVolumes := include "coracle.standbyVolumes" . | fromJson -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  {{- include "coracle.metadata" . | nindent 2 }}
  annotations:
    # Tells the clusters of a parent chart apart, which can include this one under several aliases.
    coracle/chart: {{ .Chart.Name }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # No member is ready until others run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { {{ include "coracle.selector" . }} }
  template:
    metadata:
      labels:
        {{- include "coracle.podLabels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # A Service called "etcd" would set variables that look like flags, such as ETCD_PORT.
      enableServiceLinks: false
      securityContext:
        {{- include "coracle.podSecurityContext" . | nindent 8 }}
      {{- range $field := list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" "topologySpreadConstraints" }}
      {{- with get $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- $affinity := .Values.affinity | default dict }}
      {{- $spreads := kindIs "invalid" $affinity.podAntiAffinity }}
      affinity:
        {{- with $spreads | ternary (omit $affinity "podAntiAffinity") $affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $spreads }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { {{ include "coracle.selector" . }} }
        {{- end }}
      {{- with include "coracle.pullSecrets" . }}
      imagePullSecrets:
        {{- nindent 8 . }}
      {{- end }}
      containers:
        - name: coracle
          image: {{ include "coracle.image" . | quote }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command:
            {{- include "coracle.command" . | nindent 12 }}
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            {{- if .Values.tls.secret }}
            # For `kubectl exec … etcdctl`.
            - { name: ETCDCTL_ENDPOINTS, value: "https://$(POD).{{ $name }}-peers:2379" }
            - { name: ETCDCTL_CACERT, value: /etc/coracle/tls/ca.crt }
            - { name: ETCDCTL_CERT, value: /etc/coracle/tls/tls.crt }
            - { name: ETCDCTL_KEY, value: /etc/coracle/tls/tls.key }
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.backup.credentialsSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
            {{- if .Values.console.enabled }}
            - { name: console, containerPort: 2390 }
            {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          # While a member joins, restores or repairs itself, only this port answers /livez.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 8
          readinessProbe:
            {{- if hasKey .Settings "standby-of" }}
            # A standby stays in its Service without its primary, so that a failover can reach it.
            httpGet: { path: "/readyz?exclude=primary", port: metrics }
            {{- else }}
            httpGet: { path: /readyz, port: metrics }
            {{- end }}
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - { name: data, mountPath: /var/lib/coracle }
            # A restore and `etcdutl hashkv` need temporary files.
            - { name: scratch, mountPath: /tmp }
            - { name: limits, mountPath: /etc/coracle/limits, readOnly: true }
            {{- if .Values.tls.secret }}
            - { name: tls, mountPath: /etc/coracle/tls, readOnly: true }
            {{- end }}
            {{- if .Values.rootPassword.secret }}
            - { name: root, mountPath: /etc/coracle/root, readOnly: true }
            {{- end }}
            {{- if .Values.backup.claim }}
            - { name: backup, mountPath: /var/backups/coracle }
            {{- end }}
            {{- if .Values.backup.identitySecret }}
            - { name: identity, mountPath: /etc/coracle/backup, readOnly: true }
            {{- end }}
            {{- range $volume, $_ := $standbyVolumes }}
            - { name: {{ $volume }}, mountPath: /etc/coracle/{{ $volume }}, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - { name: scratch, emptyDir: {} }
        - name: limits
          configMap: { name: {{ $name }}-limits }
        {{- with .Values.tls.secret }}
        - name: tls
          secret: { secretName: {{ quote . }} }
        {{- end }}
        {{- with .Values.rootPassword.secret }}
        - name: root
          secret:
            secretName: {{ quote . }}
            items: [{ key: {{ quote $.Values.rootPassword.key }}, path: password }]
        {{- end }}
        {{- with .Values.backup.claim }}
        - name: backup
          persistentVolumeClaim: { claimName: {{ quote . }} }
        {{- end }}
        {{- with .Values.backup.identitySecret }}
        - name: identity
          secret:
            secretName: {{ quote . }}
            items: [{ key: identity, path: identity }]
        {{- end }}
        {{- range $volume, $secret := $standbyVolumes }}
        - name: {{ $volume }}
          secret: {{ toJson $secret }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- if .Values.tls.secret }}
        # The API server refuses a change here, so no tool can turn TLS on or off. The claims keep
        # the annotation, which a later installation checks.
        annotations: { coracle/peer-scheme: https }
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources: { requests: { storage: {{ quote .Values.storage.size }} } }
