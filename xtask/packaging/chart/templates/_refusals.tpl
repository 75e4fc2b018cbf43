{{/*
Refuses values that contradict each other, the installed StatefulSet, or the volumes that an earlier
release has left. `lookup` finds nothing under `helm template`.
*/}}

{{- define "coracle.checkValues" -}}
{{- /* Kubernetes appends 11 characters to the name in a label, which may have 63. */ -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" (include "coracle.name" .)) -}}
  {{- fail "Set fullnameOverride to at most 52 letters, digits and hyphens that begin with a letter." -}}
{{- end -}}
{{- /* As in etcd, the member would read 5m as 300 billion revisions, and never compact. */ -}}
{{- if and (eq .Values.compaction.mode "revision") (regexMatch "[hms]" (include "coracle.retention" .)) -}}
  {{- fail "With compaction.mode=revision, set compaction.retention to a number of revisions." -}}
{{- end -}}
{{- with .Values.backup -}}
  {{- if and .s3 .claim -}}
    {{- fail "Set only one of backup.s3 and backup.claim." -}}
  {{- end -}}
  {{- if and (or .encryptTo .credentialsSecret .identitySecret) (not (or .s3 .claim)) -}}
    {{- fail "The backup has no destination. Set backup.s3 or backup.claim." -}}
  {{- end -}}
  {{- if and .encryptTo .startFromBackup (not .identitySecret) -}}
    {{- fail "Starting from an encrypted backup needs the private key. Set backup.identitySecret, or backup.startFromBackup=false." -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coracle.checkInstalled" -}}
{{- $name := include "coracle.name" . -}}
{{- $claims := list -}}
{{- range $number := until 5 -}}
  {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $number) -}}
    {{- $claims = append $claims . -}}
    {{- if ge $number (int $.Values.replicas) -}}
      {{- fail (include "coracle.stepsToShrink" $) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- if gt (int .spec.replicas) (int $.Values.replicas) -}}
    {{- fail (include "coracle.stepsToShrink" $) -}}
  {{- end -}}
  {{- $claim := first .spec.volumeClaimTemplates -}}
  {{- $claims = append $claims $claim -}}
  {{- $hasSize := eq (include "coracle.bytes" $claim.spec.resources.requests.storage) (include "coracle.bytes" $.Values.storage.size) -}}
  {{- $hasClass := eq (default "" $claim.spec.storageClassName) (default "" $.Values.storage.className) -}}
  {{- if not (and $hasSize $hasClass) -}}
    {{- fail (include "coracle.stepsToChangeStorage" $) -}}
  {{- end -}}
  {{- $command := (first .spec.template.spec.containers).command | default list -}}
  {{- if and (has "--root-password-file=/etc/coracle/root/password" $command) (not $.Values.rootPassword.secret) -}}
    {{- fail (include "coracle.stepsToDropPassword" $) -}}
  {{- end -}}
{{- end -}}

{{- range $claims -}}
  {{- if ne (dig "metadata" "annotations" "coracle/peer-scheme" "http" .) (include "coracle.scheme" $) -}}
    {{- fail (include "coracle.stepsToChangeTls" $) -}}
  {{- end -}}
{{- end -}}

{{- if not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
    {{- $isOfRelease := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name -}}
    {{- if and $isOfRelease (eq (dig "metadata" "annotations" "coracle/chart" "" .) $.Chart.Name) -}}
      {{- fail (printf "Another name would replace the cluster by an empty one. Set fullnameOverride=%s." .metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The API server stores 1024Mi as 1Gi, so sizes are compared as numbers. */}}
{{- define "coracle.bytes" -}}
{{- $units := dict "M" 1000000 "G" 1000000000 "T" 1000000000000 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mul (regexFind "^[0-9]+" .) (get $units (regexFind "[A-Za-z]+$" .) | default 1) -}}
{{- end -}}

{{- define "coracle.stepsToShrink" -}}
{{- $name := include "coracle.name" . -}}
{{- $kubectl := print "kubectl -n " .Release.Namespace -}}
{{- $login := ternary "" " --user=root:PASSWORD" (empty .Values.rootPassword.secret) -}}
{{ $name }} has more members or volumes than replicas={{ .Values.replicas }}. Stopped pods would remain voters.
Keep the former number. To shrink the cluster, run it with that number, and then:
1. Delete the StatefulSet without its pods, and look up the members' IDs:
     {{ $kubectl }} delete statefulset {{ $name }} --cascade=orphan
     {{ $kubectl }} exec {{ $name }}-0 -- etcdctl{{ $login }} member list
2. For each pod from the highest NUMBER down to {{ .Values.replicas }}:
     {{ $kubectl }} exec {{ $name }}-0 -- etcdctl{{ $login }} member remove ID
     {{ $kubectl }} delete pod/{{ $name }}-NUMBER pvc/data-{{ $name }}-NUMBER
3. Repeat this command.
{{- end -}}

{{- define "coracle.stepsToChangeStorage" -}}
{{- $name := include "coracle.name" . -}}
{{- $kubectl := print "kubectl -n " .Release.Namespace -}}
Kubernetes cannot change storage.size or storage.className in a StatefulSet. Keep them, or:
1. Delete the StatefulSet without its pods:
     {{ $kubectl }} delete statefulset {{ $name }} --cascade=orphan
2. Repeat this command. It affects only new volumes.
3. Enlarge the volume of each pod, if its class allows that:
     {{ $kubectl }} patch pvc data-{{ $name }}-NUMBER -p '{"spec":{"resources":{"requests":{"storage":"{{ .Values.storage.size }}"}}}}'
{{- if gt (int .Values.replicas) 1 }}
   Otherwise replace one volume at a time, each while all pods are ready:
     {{ $kubectl }} delete pvc/data-{{ $name }}-NUMBER pod/{{ $name }}-NUMBER
{{- end }}
{{- end -}}

{{- define "coracle.stepsToDropPassword" -}}
{{- $name := include "coracle.name" . -}}
{{- $kubectl := print "kubectl -n " .Release.Namespace -}}
Without rootPassword.secret, authentication stays on, and a member that loses its volume cannot return.
Keep the value, or turn authentication off:
1. Delete the StatefulSet without its pods:
     {{ $kubectl }} delete statefulset {{ $name }} --cascade=orphan
2. Repeat this command, and wait until all pods are replaced.
3. Run:
     {{ $kubectl }} exec {{ $name }}-0 -- etcdctl --user=root:PASSWORD auth disable
{{- end -}}

{{- define "coracle.stepsToChangeTls" -}}
TLS cannot be turned on or off, because the volumes of {{ include "coracle.name" . }} store the members' URLs.
Keep the former tls.secret, or move to a new cluster:
1. Install a release with another name and the new setting.
2. Copy the keys with `etcdctl make-mirror`, and create the users and roles again. Leases are not copied.
3. Point the clients at the new release. Then uninstall this one, and delete its volumes.
{{- end -}}
