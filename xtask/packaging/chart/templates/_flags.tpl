{{/*
Rejects entries of extraArgs and extraEnv with which every member would exit or fail its probes.
It reads the command line as the server does. flags.yaml lists the server's flags.
*/}}

{{- define "coracle.checkFlags" -}}
{{- $flags := .Files.Get "flags.yaml" | fromYaml -}}
{{- $command := include "coracle.command" . | fromYamlArray | rest -}}
{{- $firstExtra := sub (len $command) (len (.Values.extraArgs | default list)) -}}
{{- /* Where each flag on the command line comes from, and the last value of each setting. */ -}}
{{- $origins := dict -}}
{{- $settings := dict -}}
{{- $pending := "" -}}
{{- range $index, $word := $command -}}
  {{- $name := regexReplaceAll "(?s)^--?([^=]*).*" $word "${1}" -}}
  {{- $flag := get $flags $name | default dict -}}
  {{- $type := (get $flags ($flag.replacedBy | default $name) | default dict).type | default "" -}}
  {{- $value := contains "=" $word | ternary (regexReplaceAll "^[^=]*=" $word "") "true" -}}
  {{- if $pending -}}
    {{- $name = $pending -}}
    {{- $value = $word -}}
    {{- $pending = "" -}}
  {{- else if not (hasPrefix "-" $word) -}}
    {{- fail (printf "%q in extraArgs is neither a flag nor the value of one: write --NAME=VALUE." $word) -}}
  {{- else if regexMatch `\s` $name -}}
    {{- fail (printf "An entry of extraArgs has a space after --%s: write --NAME=VALUE, with one flag per entry." (regexFind `\S*` $name)) -}}
  {{- else if eq $name "config-file" -}}
    {{- fail "--config-file in extraArgs would replace all of the chart's flags: put its settings into extraArgs instead." -}}
  {{- else if not (or $flag (contains "$(" $name) (include "coracle.hasNewerImage" $)) -}}
    {{- fail (printf "extraArgs has the unknown flag --%s: look its name up in docs/flags.md of Coracle's manual." $name) -}}
  {{- else if not (or (contains "=" $word) (has $type (list "bool" "switch" "ignored"))) -}}
    {{- $next := slice $command (add1 $index) | first | default "-" -}}
    {{- $pending = or $flag (not (hasPrefix "-" $next)) | empty | ternary "" $name -}}
  {{- end -}}
  {{- if not $pending -}}
    {{- $_ := set $origins $name (lt $index $firstExtra | ternary "chart" "extraArgs") -}}
    {{- $_ = set $settings $name $value -}}
    {{- if ge $index $firstExtra -}}
      {{- include "coracle.checkSetting" (dict "root" $ "flags" $flags "name" $name "value" $value "source" (printf "--%s in extraArgs" $name)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- with $pending -}}
  {{- fail (printf "--%s in extraArgs has no value: write --%s=VALUE." . .) -}}
{{- end -}}

{{- range .Values.extraEnv -}}
  {{- $name := trimPrefix "ETCD_" .name | lower | replace "_" "-" -}}
  {{- $source := print .name " in extraEnv" -}}
  {{- if eq .name "POD" -}}
    {{- fail "POD in extraEnv would replace the member's name: give your variable another name." -}}
  {{- else if and (eq .name "ETCD_CONFIG_FILE") (or .value .valueFrom) -}}
    {{- fail (printf "%s would replace all of the chart's flags: put its settings into extraArgs instead." $source) -}}
  {{- else if not (regexMatch "^ETCD_[A-Z0-9_]+$" .name) -}}
  {{- else if hasKey $origins $name -}}
    {{- $fix := eq (get $origins $name) "chart" | ternary (include "coracle.valueOfFlag" $name) "keep only one of them" -}}
    {{- fail (printf "%s conflicts with the flag --%s, so the members would exit: %s." $source $name $fix) -}}
  {{- else if and (hasKey $flags $name) (or .value .valueFrom) -}}
    {{- /* A reference stands for a value that is unknown until the pod starts. */ -}}
    {{- $value := .value | default (printf "$(%s)" .name) -}}
    {{- $_ := set $settings $name $value -}}
    {{- include "coracle.checkSetting" (dict "root" $ "flags" $flags "name" $name "value" $value "source" $source) -}}
  {{- end -}}
{{- end -}}

{{- range $name, $_ := $settings -}}
  {{- $current := dig $name "replacedBy" "" $flags -}}
  {{- if hasKey $settings $current -}}
    {{- fail (printf "--%s is an old name of --%s, which is also set: remove the old one from extraArgs or extraEnv." $name $current) -}}
  {{- end -}}
{{- end -}}
{{- $heartbeat := get $settings "heartbeat-interval" | default "100" -}}
{{- $election := get $settings "election-timeout" | default "1000" -}}
{{- if regexMatch "^[0-9]+$" (print $heartbeat $election) -}}
  {{- if not (and (int $heartbeat) (le (mul 5 $heartbeat) (int $election)) (le (int $election) 50000)) -}}
    {{- fail (printf "The members would exit with --heartbeat-interval=%s and --election-timeout=%s: set a timeout of at least five heartbeats and at most 50000." $heartbeat $election) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if the image's release may have flags that this chart does not know. */}}
{{- define "coracle.hasNewerImage" -}}
{{- with regexFind `:v?[0-9]+\.[0-9]+\.[0-9]+[^/]*$` (include "coracle.image" .) | regexFind `[0-9]+\.[0-9]+\.[0-9]+` -}}
  {{- if semverCompare (print ">" $.Chart.AppVersion) . }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* What to do instead of setting the variable of one of the chart's flags. */}}
{{- define "coracle.valueOfFlag" -}}
{{- $values := dict
  "quota-backend-bytes" "quotaBytes"
  "auto-compaction-mode" "compaction.mode"
  "auto-compaction-retention" "compaction.retention"
  "limits-file" "limits.rules"
  "client-cert-auth" "tls.clientCertAuth"
  "root-password-file" "rootPassword.secret"
  "start-from-snapshot" "startFromSnapshot"
  "start-from-backup" "backup.startFromBackup"
  "backup-to" "backup.s3 or backup.claim"
  "backup-retention" "backup.retention"
  "backup-compress" "backup.compress"
  "backup-encrypt-to" "backup.encryptTo"
  "backup-identity" "backup.identitySecret"
  "console-write" "console.write"
-}}
{{- with get $values . }}set {{ . }} instead{{ else }}remove it, because the chart sets that flag{{ end -}}
{{- end -}}

{{/* Checks the .value of the flag .name. The error omits the value, which may be a password. */}}
{{- define "coracle.checkSetting" -}}
{{- $name := dig .name "replacedBy" .name .flags -}}
{{- $flag := get .flags $name | default dict -}}
{{- $value := trim .value | trimAll `"'` | trim -}}
{{- $scheme := include "coracle.scheme" .root -}}
{{- $digits := `([0-9_]+|0[xXoObB][0-9a-fA-F_]+)` -}}
{{- $amount := `([0-9]+\.?[0-9]*|\.[0-9]+)` -}}
{{- /* Each rule is a pattern and its description. Where in doubt, a pattern accepts more than the server. */ -}}
{{- $types := dict
  "bool" (list "[10tTfF]|true|True|TRUE|false|False|FALSE" "true or false")
  "switch" (list "(?i)[10tfyn]|true|false|yes|no|on|off" "true or false")
  "unsigned" (list $digits "a whole number without a unit")
  "integer" (list (print "[-+]?" $digits) "a whole number without a unit")
  "size" (list `(?i)0[xob]\w+|[0-9.+][0-9._e+]* *([kmgt]i?)?b?` "a size such as 512MiB")
  "duration" (list (printf "[-+]?(0|(%s([nuµμm]?s|m|h))+)" $amount) "a duration such as 30s, 10m or 6h")
  "period" (list (printf "[-+]?(0|(%s *[a-zA-Zµμ]+ *)+)" $amount) "a duration such as 30s, 6h or 7d")
  "urls" (list `|(?is).*(https?://|unixs?:).+` "URLs such as http://HOST:PORT")
  "gates" (list `(?s)|.*=.*` "a list such as A=true,B=false")
-}}
{{- $special := dict
  "log-level" (list "(?i)|debug|info|warn|error|d?panic|fatal" "debug, info, warn or error")
  "log-format" (list "|json|console" "json or console")
  "join" (list "(?s).+" "the members' client URLs, or remove it")
  "backup-encrypt-to" (list "(?s).+" "a public key, or remove it")
  "auth-token" (list "|simple.*|jwt.*sign-method.*" "simple, or jwt,sign-method=METHOD with a key")
  "logger" (list "zap" "zap")
  "tls-min-version" (list `|TLS1\.[23]` "TLS1.2 or TLS1.3")
  "tls-max-version" (list `|TLS1\.[23]` "TLS1.2 or TLS1.3")
  "auto-compaction-mode" (list "space|periodic|revision" "space, periodic or revision")
  "auto-compaction-retention" (list (printf `\+?[0-9]+|%s` (first $types.duration)) "a number, or a duration such as 30m")
  "listen-metrics-urls" (list `.*http://(0\.0\.0\.0|\[::\]):2381.*` "a list with http://0.0.0.0:2381, which the probes use")
  "listen-client-urls" (list (printf `.*%s://(0\.0\.0\.0|\[::\]):2379.*` $scheme) (printf "a list with %s://0.0.0.0:2379, which the Services use" $scheme))
  "listen-peer-urls" (list (printf `.*%s://(0\.0\.0\.0|\[::\]):2380.*` $scheme) (printf "a list with %s://0.0.0.0:2380, which the other members use" $scheme))
-}}
{{- $rule := get $special $name | default (get $types ($flag.type | default "")) -}}
{{- with $flag.choices -}}
  {{- $rule = list (join "|" .) (join " or " .) -}}
{{- end -}}
{{- if has $name (list "data-dir" "wal-dir") -}}
  {{- $paths := list "/var/lib/coracle" -}}
  {{- range .root.Values.extraVolumeMounts -}}
    {{- $paths = append $paths (clean .mountPath | regexQuoteMeta) -}}
  {{- end -}}
  {{- $rule = list (printf "(%s)(/.*)?%s" (join "|" $paths) (eq $name "wal-dir" | ternary "|" "")) "a directory in a volume, such as /var/lib/coracle" -}}
{{- end -}}

{{- $hasPeers := gt .root.Values.replicas 1 -}}
{{- if and $value (has $name (list "discovery-srv" "discovery-endpoints" "discovery-token")) -}}
  {{- fail (printf "%s conflicts with the chart's list of members: remove it." .source) -}}
{{- else if contains "$(" $value -}}
  {{- /* Kubernetes expands the reference when the pod starts. */ -}}
{{- else if and $rule (not (regexMatch (printf "^(%s)$" (first $rule)) $value)) -}}
  {{- fail (printf "%s would stop the members: set it to %s." .source (last $rule)) -}}
{{- else if and $hasPeers (has $name (list "name" "initial-advertise-peer-urls")) -}}
  {{- fail (printf "%s would be the same for all members: remove it, or use $(POD) in it." .source) -}}
{{- else if and $hasPeers (eq $name "force-new-cluster") (regexMatch "^[1tT]" $value) -}}
  {{- fail (printf "%s would make each member a separate cluster: follow \"Recover from a lost majority\" in docs/chart.md of Coracle's manual instead." .source) -}}
{{- end -}}
{{- end -}}
