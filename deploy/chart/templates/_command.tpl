{{/*
The members' command line, which is the same for every pod and every start.

--initial-cluster lists all pods, so it grows with `replicas`. The cluster keeps its ID: members with
--join begin a cluster from the list only if all listed members are empty and have the same list.

Keeping the first list would be less safe. Its members would begin an empty cluster if they lost
their volumes while the later ones were down. It would also need a record of the first size, which
`helm template` could not read.

The peer URLs lack the namespace, so the token has it. Two releases with one name then get different
IDs, and their members refuse each other while a name still leads to a pod's former address. A
cluster that has begun with another token keeps its IDs.
*/}}

{{- define "coracle.command" -}}
{{- $name := include "coracle.name" . -}}
{{- $scheme := include "coracle.scheme" . -}}
{{- $members := list -}}
{{- $clientUrls := list -}}
{{- range $number := until .Values.replicas -}}
  {{- $url := printf "%s://%s-%d.%s-peers" $scheme $name $number $name -}}
  {{- $clientUrls = append $clientUrls (print $url ":2379") -}}
  {{- $members = append $members (printf "%s-%d=%s:2380" $name $number $url) -}}
{{- end -}}
- etcd
- --name=$(POD)
- --data-dir=/var/lib/coracle
- --listen-client-urls={{ $scheme }}://0.0.0.0:2379
- --advertise-client-urls={{ $scheme }}://$(POD).{{ $name }}-peers.{{ .Release.Namespace }}.svc:2379
- --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
- --initial-advertise-peer-urls={{ $scheme }}://$(POD).{{ $name }}-peers:2380
- --listen-metrics-urls=http://0.0.0.0:2381
- --initial-cluster={{ join "," $members }}
- --initial-cluster-token={{ $name }}.{{ .Release.Namespace }}
- --join={{ join "," $clientUrls }}
- --quota-backend-bytes={{ .Values.quotaBytes }}
- --auto-compaction-mode={{ .Values.compaction.mode }}
- --auto-compaction-retention={{ .Values.compaction.retention }}
- --limits-file=/etc/coracle/limits/limits.yaml

{{- if .Values.tls.secret }}
- --cert-file=/etc/coracle/tls/tls.crt
- --key-file=/etc/coracle/tls/tls.key
{{- if .Values.tls.clientCertAuth }}
- --trusted-ca-file=/etc/coracle/tls/ca.crt
- --client-cert-auth
{{- end }}
- --join-cacert=/etc/coracle/tls/ca.crt
- --peer-cert-file=/etc/coracle/tls/tls.crt
- --peer-key-file=/etc/coracle/tls/tls.key
- --peer-trusted-ca-file=/etc/coracle/tls/ca.crt
- --peer-client-cert-auth
{{- /*
Clients have certificates from the same authority, so a peer's must be valid for a member's name.
Its address is not checked, because the name server learns a new pod's address late.
*/}}
- --peer-cert-allowed-hostname={{ $name }}-0.{{ $name }}-peers
- --peer-skip-client-san-verification
{{- end }}

{{- if .Values.rootPassword.secret }}
- --root-password-file=/etc/coracle/root/password
{{- end }}

{{- if .Values.startFromSnapshot }}
- --start-from-snapshot
{{- end }}

{{- with .Values.backup }}
{{- if or .s3 .claim }}
- {{ print "--backup-to=" (.s3 | default "/var/backups/coracle") | quote }}
- --backup-retention={{ .retention }}
{{- if .compress }}
- --backup-compress
{{- end }}
{{- if .encryptTo }}
- --backup-encrypt-to={{ join "," .encryptTo }}
{{- end }}
{{- if .startFromBackup }}
- --start-from-backup
{{- if .identitySecret }}
- --backup-identity=/etc/coracle/backup/identity
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- with .Values.standby }}
{{- if .endpoints }}
- {{ print "--standby-of=" .endpoints | quote }}
{{- if .caSecret }}
- --standby-trusted-ca-file=/etc/coracle/standby-ca/ca.crt
{{- end }}
{{- if .certificateSecret }}
- --standby-cert-file=/etc/coracle/standby-certificate/tls.crt
- --standby-key-file=/etc/coracle/standby-certificate/tls.key
{{- end }}
{{- if .passwordSecret }}
- --standby-password-file=/etc/coracle/standby-password/password
{{- end }}
{{- with .user }}
- {{ print "--standby-user=" . | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.auditLog }}
- --audit-log=stdout
{{- end }}

{{- if .Values.console.enabled }}
- --listen-console-urls={{ $scheme }}://0.0.0.0:2390
{{- if .Values.console.write }}
- --console-write
{{- end }}
{{- end }}

{{- range .Values.extraArgs }}
- {{ include "coracle.text" . | quote }}
{{- end }}
{{- end -}}
