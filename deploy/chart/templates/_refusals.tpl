{{/*
Refuses values that contradict each other, the installed StatefulSet, or the volumes that an earlier
release has left. `lookup` finds nothing under `helm template`.
*/}}

{{- define "coracle.checkValues" -}}
{{- /* Kubernetes appends 11 characters to the name in a label, which may have 63. */ -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" (include "coracle.name" .)) -}}
  {{- fail "Set fullnameOverride to at most 52 letters, digits and hyphens that begin with a letter." -}}
{{- end -}}
{{- with .Values.tls -}}
  {{- if and (or .dnsNames .ipAddresses) (not .issuer.name) -}}
    {{- fail "tls.dnsNames and tls.ipAddresses apply only to a certificate from cert-manager: set tls.issuer.name or tls.issuer.create, or remove them." -}}
  {{- end -}}
  {{- if and (eq .issuer.group "cert-manager.io") (not (has .issuer.kind (list "Issuer" "ClusterIssuer"))) -}}
    {{- fail (printf "cert-manager has no kind %s: set tls.issuer.kind to Issuer or ClusterIssuer, or name an external issuer's group in tls.issuer.group." .issuer.kind) -}}
  {{- end -}}
  {{- if and (ne .issuer.kind "Issuer") (not .issuer.name) -}}
    {{- fail "tls.issuer has a kind but no name, so nothing would renew the certificate: set tls.issuer.name, or remove tls.issuer.kind." -}}
  {{- end -}}
  {{- range .dnsNames -}}
    {{- if regexMatch (include "coracle.addressPattern" "") . -}}
      {{- fail (printf "Clients would not accept %s as a name in the certificate: move it from tls.dnsNames to tls.ipAddresses." .) -}}
    {{- end -}}
  {{- end -}}
  {{- range .ipAddresses -}}
    {{- if not (regexMatch (include "coracle.addressPattern" "") .) -}}
      {{- fail (printf "%q in tls.ipAddresses is not an IP address: write one such as 192.0.2.1, or move a name to tls.dnsNames." .) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range .Values.limits.rules -}}
  {{- if not (regexMatch (print `^\*$|` (include "coracle.addressPattern" "range")) (.address | default "*")) -}}
    {{- fail (printf "%q in limits.rules is not an address: write an IP address, a range such as 192.0.2.0/24, or \"*\"." .address) -}}
  {{- else if regexMatch `(?i)^::ffff:[0-9]+\.` (.address | default "") -}}
    {{- fail (printf "The members reject %s in limits.rules: write the IPv4 address without ::ffff:." .address) -}}
  {{- end -}}
{{- end -}}
{{- include "coracle.checkRulesCanMatch" .Values -}}
{{- include "coracle.checkStandby" . -}}
{{- with .Values.networkPolicy -}}
  {{- if and (not .enabled) (kindIs "slice" .allowFrom) -}}
    {{- fail "networkPolicy.allowFrom has no effect with networkPolicy.enabled=false: set it to all, or enable the policy." -}}
  {{- end -}}
{{- end -}}
{{- with .Values.backup -}}
  {{- if and .s3 .claim -}}
    {{- fail "Set only one of backup.s3 and backup.claim." -}}
  {{- end -}}
  {{- /* Kubernetes expands $(NAME) in the command. */ -}}
  {{- if and .s3 (not (regexMatch `^s3://([-.\w]|\$\([^)]+\))+(/[^@?]*)?$` (trim .s3))) -}}
    {{- include "coracle.rejectValue" (list $ .s3 "backup.s3 is not of the form s3://BUCKET/PREFIX: put credentials and AWS_ENDPOINT_URL into backup.credentialsSecret.") -}}
  {{- end -}}
  {{- range join "," .encryptTo | splitList "," | compact -}}
    {{- if not (regexMatch "^age1([02-9ac-hj-np-z]{58}|pq1[02-9ac-hj-np-z]{1000,})$" .) -}}
      {{- fail "A key in backup.encryptTo is incomplete or mistyped: copy the whole public key that age-keygen prints." -}}
    {{- end -}}
  {{- end -}}
  {{- if and .identitySecret (not .encryptTo) (not (include "coracle.hasExtraFlag" (list $.Values "backup-encrypt-to"))) -}}
    {{- fail "backup.identitySecret only decrypts, so the backup would not be encrypted: set backup.encryptTo, or clear backup.identitySecret." -}}
  {{- end -}}
  {{- if and .encryptTo .startFromBackup (not .identitySecret) -}}
    {{- fail "Starting from an encrypted backup needs the private key. Set backup.identitySecret, or backup.startFromBackup=false." -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The members reject a rule that can never match. This finds all but those within a wider range. */}}
{{- define "coracle.checkRulesCanMatch" -}}
{{- $hasCertificates := or (and .tls.secret .tls.clientCertAuth) (include "coracle.hasExtraFlag" (list . "client-cert-auth")) (include "coracle.hasExtraFlag" (list . "config-file")) -}}
{{- range $index, $rule := .limits.rules -}}
  {{- $prefix := printf "No caller matches rule %d in limits.rules" (add1 $index) -}}
  {{- if regexMatch `^(0\.0\.0\.0(/32)?|::(/128)?)$` ($rule.address | default "") -}}
    {{- fail (print $prefix `: write "*" for all addresses.`) -}}
  {{- else if and $rule.certificate (not $hasCertificates) -}}
    {{- fail (print $prefix ": certificates need TLS and tls.clientCertAuth.") -}}
  {{- else if regexMatch `(^|[/,])\s*CN=|.\*$|^\s|\s$` (toString ($rule.certificate | default "")) -}}
    {{- fail (print $prefix ": write the certificate's exact common name, without CN=, patterns and spaces around it.") -}}
  {{- end -}}
  {{- range $earlierIndex, $earlier := slice $.limits.rules 0 $index -}}
    {{- $isHidden := has ($earlier.address | default "*") (list "*" $rule.address) -}}
    {{- range $field := list "user" "certificate" -}}
      {{- with get $earlier $field -}}
        {{- $isHidden = and $isHidden (get $rule $field) (has . (list "*" (get $rule $field))) -}}
      {{- end -}}
    {{- end -}}
    {{- if $isHidden -}}
      {{- fail (printf "%s, because rule %d matches first: move it above that rule, or merge the two." $prefix (add1 $earlierIndex)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Matches an IP address, and with "range" also a CIDR range. It checks IPv6 only roughly. */}}
{{- define "coracle.addressPattern" -}}
{{- $byte := "(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])" -}}
{{- $v4 := printf `%s(\.%s){3}` $byte $byte -}}
{{- $v6 := "(([0-9a-fA-F]{1,4}:){6}|[0-9a-fA-F:]*::)[0-9a-fA-F:.]*" -}}
{{- if . -}}
  ^({{ $v4 }}(/([0-2]?[0-9]|3[0-2]))?|{{ $v6 }}(/([0-9]?[0-9]|1[01][0-9]|12[0-8]))?)$
{{- else -}}
  ^({{ $v4 }}|{{ $v6 }})$
{{- end -}}
{{- end -}}

{{/*
A SelfSigned issuer makes each renewed certificate its own ca.crt, so members would reject each other
until all have it. An issuer that is not found may be created later, as by a parent chart.
*/}}
{{- define "coracle.checkIssuer" -}}
{{- $issuer := .Values.tls.issuer -}}
{{- if and (eq $issuer.group "cert-manager.io") (not $issuer.create) (not $issuer.skipCheck) (.Capabilities.APIVersions.Has "cert-manager.io/v1") -}}
  {{- $namespace := eq $issuer.kind "Issuer" | ternary .Release.Namespace "" -}}
  {{- $spec := (lookup "cert-manager.io/v1" $issuer.kind $namespace $issuer.name).spec | default dict -}}
  {{- if hasKey $spec "selfSigned" -}}
    {{- fail (printf "The issuer %s is SelfSigned, so each renewal would change the CA and partition the members: name a CA issuer in tls.issuer.name." $issuer.name) -}}
  {{- else if hasKey $spec "acme" -}}
    {{- fail (printf "The issuer %s uses ACME, which cannot certify names inside a cluster: name a CA issuer in tls.issuer.name." $issuer.name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Members that trust another CA would reject each other and their clients. */}}
{{- define "coracle.checkOwnCa" -}}
{{- $name := include "coracle.name" . -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- range dig "spec" "template" "spec" "volumes" list $installed -}}
  {{- if and (eq .name "tls") .secret -}}
    {{- if and (lookup "v1" "Secret" $.Release.Namespace .secret.secretName) (not (lookup "v1" "Secret" $.Release.Namespace (print $name "-ca"))) -}}
      {{- fail (printf "tls.issuer.create would replace the CA that the members trust: keep the former tls values, or first put that CA into the Secret %s-ca." $name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The default type would cut off the clients of a Service that someone has exposed by hand. */}}
{{- define "coracle.checkServiceType" -}}
{{- if not .Values.service.type -}}
  {{- $live := lookup "v1" "Service" .Release.Namespace (include "coracle.name" .) -}}
  {{- $type := dig "spec" "type" "ClusterIP" $live -}}
  {{- if not (has $type (list "ClusterIP" (dig "metadata" "annotations" "coracle/type" "" $live))) -}}
    {{- fail (printf "The Service has the type %s: set service.type=%s to keep it, or service.type=ClusterIP to close it." $type $type) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coracle.checkInstalled" -}}
{{- $name := include "coracle.name" . -}}
{{- $claims := list -}}
{{- range $number := until 5 -}}
  {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $number) -}}
    {{- $claims = append $claims . -}}
    {{- if ge $number $.Values.replicas -}}
      {{- fail (include "coracle.stepsToShrink" $) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- if gt (int .spec.replicas) $.Values.replicas -}}
    {{- fail (include "coracle.stepsToShrink" $) -}}
  {{- end -}}
  {{- $claim := first .spec.volumeClaimTemplates -}}
  {{- $claims = append $claims $claim -}}
  {{- /* The API server stores 1024Mi as 1Gi, so sizes are compared as numbers. */ -}}
  {{- $hasSize := eq (include "coracle.bytes" $claim.spec.resources.requests.storage) (include "coracle.bytes" $.Values.storage.size) -}}
  {{- $class := hasKey $claim.spec "storageClassName" | ternary ($claim.spec.storageClassName | default "-") "" -}}
  {{- $hasClass := eq $class (default "" $.Values.storage.className) -}}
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

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- include "coracle.checkKeptProtections" (list $ (first .spec.template.spec.containers)) -}}
{{- else -}}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
    {{- $isOfRelease := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name -}}
    {{- if and $isOfRelease (eq (dig "metadata" "annotations" "coracle/chart" "" .) $.Chart.Name) -}}
      {{- fail (printf "Another name would replace the cluster by an empty one. Set fullnameOverride=%s." .metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
Bitnami's chart calls its StatefulSet and its claims as this one does. A claim has the labels of the
selector of the StatefulSet that created it.
*/}}
{{- define "coracle.checkEtcd" -}}
{{- $name := include "coracle.name" . -}}
{{- $manual := "See \"Leave Bitnami's chart\" in docs/chart.md of Coracle's manual." -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- if ne (.spec.serviceName | default "") (print $name "-peers") -}}
    {{- fail (printf "The StatefulSet %s is not Coracle's, and cannot be converted. Save a snapshot of it, and set another fullnameOverride. %s" $name $manual) -}}
  {{- end -}}
{{- else -}}
  {{- $isNew := not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)) -}}
  {{- $isUndecided := and (kindIs "invalid" .Values.startFromSnapshot) (not .Values.standby.endpoints) -}}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
    {{- $claim := .metadata.name -}}
    {{- $labels := .metadata.labels | default dict -}}
    {{- if has "etcd" (list (get $labels "app.kubernetes.io/name") (get $labels "app.kubernetes.io/component")) -}}
      {{- if regexMatch (printf "^data-%s-[0-9]+$" $name) $claim -}}
        {{- $hasPod := lt (regexFind "[0-9]+$" $claim | int) $.Values.replicas -}}
        {{- if not (and $.Values.startFromSnapshot $hasPod (not $.Values.tls.secret)) -}}
          {{- fail (printf "The claim %s is etcd's, whose data only a snapshot brings over. Set startFromSnapshot=true. With TLS or fewer replicas than etcd had, also set another fullnameOverride. %s" $claim $manual) -}}
        {{- end -}}
      {{- else if and $isNew $isUndecided (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) -}}
        {{- fail (printf "This release has etcd's data in the claim %s. Save a snapshot, and set startFromSnapshot=true. Or set it to false, to begin an empty cluster. %s" $claim $manual) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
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
{{- if gt .Values.replicas 1 }}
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
Keep the former tls.secret and tls.issuer, or move to a new cluster:
1. Install a release with another name and the new setting.
2. Copy the keys with `etcdctl make-mirror`, and create the users and roles again. Leases are not copied.
3. Point the clients at the new release. Then uninstall this one, and delete its volumes.
{{- end -}}
