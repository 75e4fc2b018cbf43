{{/*
Rejects entries of extraArgs and extraEnv with which every member would exit or fail its probes.
It reads them as the server does. flags.yaml lists the server's flags.

Values that can run must render, so anything uncertain passes: a $(VARIABLE), a
configuration file, and what another image may accept. Risky flags that can run get a warning,
except for those that disable a protection; _protective_flags.tpl has most of these checks.
*/}}

{{/* Also sets .Settings, once for all templates. */}}
{{- define "coracle.checkFlags" -}}
{{- if not .Settings }}{{ include "coracle.readFlags" . }}{{ end -}}
{{- end -}}

{{- define "coracle.readFlags" -}}
{{- $flags := .Files.Get "flags.yaml" | fromYaml -}}
{{- /* These two have no row in the server's table. */ -}}
{{- $_ := set $flags "config-file" (dict "type" "string") -}}
{{- $_ = set $flags "version" (dict "choices" (list "false" "False" "FALSE" "f" "F" "0")) -}}
{{- /* `settings` maps each flag to its last value and that value's source. */ -}}
{{- $state := dict "root" . "flags" $flags "settings" dict "image" (include "coracle.imageAge" .) -}}
{{- include "coracle.readArguments" $state -}}
{{- include "coracle.checkProtectiveVariables" $state -}}

{{- $variables := dict -}}
{{- range .Values.extraEnv -}}
  {{- $_ = set $variables .name . -}}
{{- end -}}
{{- $file := get $state.settings "config-file" | default $variables.ETCD_CONFIG_FILE | default dict -}}
{{- /* With a configuration file, the server only parses the command line. */ -}}
{{- if or $file.value $file.valueFrom -}}
  {{- include "coracle.checkConfigFile" $state -}}
{{- else -}}
  {{- range omit $variables "ETCD_CONFIG_FILE" "ETCD_VERSION" -}}
    {{- include "coracle.readVariable" (list $state .) -}}
  {{- end -}}
  {{- include "coracle.checkOverrides" $state -}}
  {{- if not $state.mayHaveMoreSettings }}{{ include "coracle.checkPrerequisites" $state }}{{ end -}}
  {{- include "coracle.checkListeners" (list $state "" (list "listen-client-urls" "listen-client-http-urls" "listen-console-urls")) -}}
  {{- include "coracle.checkListeners" (list $state "peer-" (list "listen-peer-urls")) -}}
  {{- if ne $state.image "newer" -}}
    {{- range $name, $_ := $state.settings -}}
      {{- include "coracle.checkSetting" (list $state $name) -}}
    {{- end -}}
    {{- include "coracle.checkTimers" $state -}}
  {{- end -}}
  {{- include "coracle.checkTlsPolicy" $state -}}
{{- end -}}
{{- $_ = set . "Settings" $state.settings -}}
{{- end -}}

{{/* These flags are for one start of one member. In a release, they would apply to every start. */}}
{{- define "coracle.checkOverrides" -}}
{{- $effects := dict
  "force-new-cluster" "turn each member that restarts into a separate cluster"
  "force-bootstrap" "let members with empty volumes replace the data with an empty cluster"
  "accept-data-loss" "let a member on a copied volume discard acknowledged writes"
-}}
{{- range $name, $effect := $effects -}}
  {{- with get $.settings $name -}}
    {{- $text := printf `%s would %s: remove it, and see "When volumes are lost" in docs/chart.md of Coracle's manual.` .source $effect -}}
    {{- if contains "$(" .value -}}
      {{- include "coracle.warn" (list $.root (print "if it is true, " $text)) -}}
    {{- else if not (regexMatch "(?i)^([0fn]|false|no|off)$" .value) -}}
      {{- include "coracle.rejectValue" (list $.root .value $text) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Whether flags.yaml covers the image: "known", "newer", or "unknown" as for `latest` or a digest. */}}
{{- define "coracle.imageAge" -}}
{{- $number := "(0|[1-9][0-9]{0,8})" -}}
{{- $tag := include "coracle.image" . | splitList "@" | first | regexFind ":[^/:]*$" -}}
{{- $version := regexFind (printf `^:v?%s\.%s\.%s$` $number $number $number) $tag | trimPrefix ":" -}}
{{- if not $version }}unknown{{ else if semverCompare (print ">" .Chart.AppVersion) $version }}newer{{ else }}known{{ end -}}
{{- end -}}

{{- define "coracle.readArguments" -}}
{{- $command := include "coracle.command" .root | fromYamlArray | rest -}}
{{- $firstExtra := sub (len $command) (len (.root.Values.extraArgs | default list)) -}}
{{- $isValue := false -}}
{{- range $index, $word := $command -}}
  {{- $name := regexReplaceAll "(?s)^--?([^=]*).*" $word "${1}" -}}
  {{- $flag := get $.flags (dig $name "replacedBy" $name $.flags) | default dict -}}
  {{- $following := slice $command (add1 $index) -}}
  {{- if $isValue -}}
    {{- $isValue = false -}}
  {{- else if and (eq $word "--") (not $following) -}}
  {{- else if not (or (hasPrefix "-" $word) (hasPrefix "$(" $word) (include "coracle.hasPlaceholder" $word)) -}}
    {{- fail (printf "%q in extraArgs is neither a flag nor the value of one: write --NAME=VALUE." $word) -}}
  {{- else if regexMatch `\s` $name -}}
    {{- fail (printf "An entry of extraArgs has a space after --%s: write --NAME=VALUE, with one flag per entry." (regexFind `\S*` $name)) -}}
  {{- else if not $flag -}}
    {{- if or (contains "$(" $name) (include "coracle.hasPlaceholder" $name) -}}
      {{- $_ := set $ "mayHaveMoreSettings" true -}}
    {{- else if eq $.image "known" -}}
      {{- fail (printf "extraArgs has the unknown flag --%s: look its name up in docs/flags.md of Coracle's manual." $name) -}}
    {{- end -}}
    {{- $isValue = not (or (contains "=" $word) (hasPrefix "-" (first $following | default "-"))) -}}
  {{- else -}}
    {{- $value := "true" -}}
    {{- if contains "=" $word -}}
      {{- $value = regexReplaceAll "^[^=]*=" $word "" -}}
    {{- else if not (or (has $flag.type (list "bool" "switch" "ignored")) (eq $name "version")) -}}
      {{- if not $following -}}
        {{- fail (printf "--%s in extraArgs has no value: write --%s=VALUE." $name $name) -}}
      {{- end -}}
      {{- $value = first $following -}}
      {{- $isValue = true -}}
    {{- end -}}
    {{- $setting := dict "value" (include "coracle.unquoted" $value) "source" (printf "--%s in extraArgs" $name) "isOfChart" (lt $index $firstExtra) -}}
    {{- include "coracle.recordSetting" (list $ $name $setting) -}}
    {{- if not $setting.isOfChart }}{{ include "coracle.checkType" (list $ $name) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coracle.readVariable" -}}
{{- $state := first . -}}
{{- $variable := last . -}}
{{- $name := trimPrefix "ETCD_" $variable.name | lower | replace "_" "-" -}}
{{- $source := print $variable.name " in extraEnv" -}}
{{- $from := $variable.valueFrom | default dict -}}
{{- /* A reference stands for a value that is unknown until the pod starts. */ -}}
{{- $value := $variable.value | default (empty $from | ternary "" "$(UNKNOWN)") | include "coracle.unquoted" -}}
{{- $argument := get $state.settings $name -}}
{{- if and (eq $variable.name "POD") (not (contains "$(" $value)) -}}
  {{- include "coracle.warn" (list $state.root "POD in extraEnv replaces the member's name and the host in its URLs: give your variable another name.") -}}
{{- else if not (regexMatch "^ETCD_[A-Z0-9_]+$" $variable.name) -}}
{{- else if ($from.secretKeyRef | default $from.configMapKeyRef | default dict).optional -}}
  {{- /* The variable may stay unset. */ -}}
  {{- if and (not $argument) (hasKey $state.flags $name) }}{{ $_ := set $state "mayHaveMoreSettings" true }}{{ end -}}
{{- else if $argument -}}
  {{- $fix := $argument.isOfChart | ternary (include "coracle.valueOfFlag" $name) "keep only one of them" -}}
  {{- fail (printf "%s conflicts with the flag --%s, so the members would exit: %s." $source $name $fix) -}}
{{- else if and (or $value (include "coracle.rejectsBlank" $name)) (hasKey $state.flags $name) -}}
  {{- include "coracle.recordSetting" (list $state $name (dict "value" $value "source" $source)) -}}
  {{- include "coracle.checkType" (list $state $name) -}}
{{- end -}}
{{- end -}}

{{- define "coracle.unquoted" -}}
{{- trim . | trimAll `"'` | trim -}}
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
  "standby-of" "standby.endpoints"
  "standby-trusted-ca-file" "standby.caSecret"
  "standby-cert-file" "standby.certificateSecret"
  "standby-key-file" "standby.certificateSecret"
  "standby-password-file" "standby.passwordSecret"
  "standby-user" "standby.user"
  "audit-log" "auditLog"
  "console-write" "console.write"
-}}
{{- with get $values . }}set {{ . }} instead{{ else }}remove it, because the chart sets that flag{{ end -}}
{{- end -}}

{{/*
Takes the root context, a setting, and a rule, which is a pattern and its description, or empty.
Where in doubt, a pattern accepts more than the server. The error omits the value, which may be a
password.
*/}}
{{- define "coracle.checkRule" -}}
{{- $setting := index . 1 -}}
{{- with last . -}}
  {{- if not (or (contains "$(" $setting.value) (regexMatch (printf "(?s)^(%s)$" (first .)) $setting.value)) -}}
    {{- include "coracle.rejectValue" (list (first $) $setting.value (printf "%s would stop the members: set it to %s." $setting.source (last .))) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coracle.durationPattern" -}}
[-+]?(0|(([0-9]+\.?[0-9]*|\.[0-9]+)([nuµμm]?s|m|h))+)
{{- end -}}

{{/* The server parses every value, even one that a later flag overrides. */}}
{{- define "coracle.checkType" -}}
{{- $state := first . -}}
{{- $name := last . -}}
{{- $flag := get $state.flags (dig $name "replacedBy" $name $state.flags) -}}
{{- $digits := `([0-9_]+|0[xXoObB][0-9a-fA-F_]+)` -}}
{{- $types := dict
  "bool" (list "[10tTfF]|true|True|TRUE|false|False|FALSE" "true or false")
  "switch" (list "(?i)[10tfyn]|true|false|yes|no|on|off" "true or false")
  "unsigned" (list $digits "a whole number without a unit")
  "integer" (list (print "[-+]?" $digits) "a whole number without a unit")
  "size" (list `(?i)0[xob]\w+|[0-9.+][-0-9._e+]*\s*([kmgt]i?)?b?` "a size such as 512MiB")
  "duration" (list (include "coracle.durationPattern" .) "a duration such as 30s, 10m or 6h")
  "period" (list `[-+]?(0|(([0-9]+\.?[0-9]*|\.[0-9]+) *[a-zA-Zµμ]+ *)+)` "a duration such as 30s, 6h or 7d")
  "urls" (list `|(?i).*(https?://|unixs?:).+` "URLs such as http://HOST:PORT")
  "gates" (list `[\s,]*|.*=.*` "a list such as A=true,B=false")
-}}
{{- $rule := get $types ($flag.type | default "") -}}
{{- with $flag.choices -}}
  {{- $rule = list (join "|" .) (join " or " .) -}}
{{- end -}}
{{- if ne $state.image "newer" -}}
  {{- include "coracle.checkRule" (list $state.root (get $state.settings $name) $rule) -}}
{{- end -}}
{{- end -}}

{{/* The server interprets only the last value of a flag. */}}
{{- define "coracle.checkSetting" -}}
{{- $state := first . -}}
{{- $name := last . -}}
{{- $setting := get $state.settings $name -}}
{{- $values := $state.root.Values -}}
{{- $hasPeers := gt $values.replicas 1 -}}
{{- $anyHost := `(0\.0\.0\.0|\[[0:]+\])` -}}
{{- $rules := dict
  "log-level" (list "(?i)|debug|info|warn|error|d?panic|fatal" "debug, info, warn or error")
  "log-format" (list "|json|console" "json or console")
  "join" (list ".+" "the members' client URLs, or remove it")
  "auth-token" (list "simple.*|jwt.*sign-method.*" "simple, or jwt,sign-method=METHOD with a key")
  "logger" (list "zap" "zap")
  "tls-min-version" (list `|TLS1\.[23]` "TLS1.2 or TLS1.3")
  "tls-max-version" (list `|TLS1\.[23]` "TLS1.2 or TLS1.3")
  "auto-compaction-mode" (list "space|periodic|revision" "space, periodic or revision")
  "auto-compaction-retention" (list (print `\+?[0-9]+|` (include "coracle.durationPattern" .)) "a number, or a duration such as 30m")
  "listen-metrics-urls" (list (printf "(?i).*http://%s:2381.*" $anyHost) "a list with http://0.0.0.0:2381, which the probes use")
  "listen-client-urls" (list ".+" "the URLs for clients, or remove it")
  "data-dir" (list ".+" "a directory in a volume, such as /var/lib/coracle")
-}}
{{- if and $hasPeers (get $state.settings "initial-advertise-peer-urls").isOfChart -}}
  {{- $scheme := include "coracle.scheme" $state.root -}}
  {{- $_ := set $rules "listen-peer-urls" (list (printf "(?i).*%s://%s:2380.*" $scheme $anyHost) (printf "a list with %s://0.0.0.0:2380, which the other members use" $scheme)) -}}
{{- end -}}
{{- $rule := get $rules $name -}}

{{- $current := dig $name "replacedBy" "" $state.flags -}}
{{- if hasKey $state.settings $current -}}
  {{- fail (printf "--%s is an old name of --%s, which is also set: remove the old one from extraArgs or extraEnv." $name $current) -}}
{{- else if or $setting.isOfChart (contains "$(" $setting.value) -}}
{{- else if and $setting.value (has $name (list "discovery-srv" "discovery-endpoints" "discovery-token")) -}}
  {{- include "coracle.rejectValue" (list $state.root $setting.value (printf "%s conflicts with the chart's list of members: remove it." $setting.source)) -}}
{{- else if and $hasPeers (has $name (list "name" "initial-advertise-peer-urls")) -}}
  {{- include "coracle.warn" (list $state.root (printf "%s is the same for all members, so one with an empty volume cannot join: remove it, or use $(POD) in it." $setting.source)) -}}
{{- else if and $setting.value (has $name (list "data-dir" "wal-dir")) -}}
  {{- include "coracle.checkDirectory" (list $state.root $setting) -}}
{{- else if and $rule (has $name (list "listen-peer-urls" "listen-metrics-urls")) (regexMatch `(?i)://(127\.|localhost|\[::1\])` $setting.value) -}}
  {{- if not (regexMatch (printf "(?s)^(%s)$" (first $rule)) $setting.value) -}}
    {{- include "coracle.warn" (list $state.root (printf "%s has a loopback address. Unless a sidecar forwards to it, set it to %s." $setting.source (last $rule))) -}}
  {{- end -}}
{{- else -}}
  {{- include "coracle.checkRule" (list $state.root $setting $rule) -}}
{{- end -}}
{{- end -}}

{{/* Outside a volume the file system is read-only, and /tmp is deleted with the pod. */}}
{{- define "coracle.checkDirectory" -}}
{{- $root := first . -}}
{{- $setting := last . -}}
{{- $paths := list "/var/lib/coracle" -}}
{{- if $root.Values.backup.claim }}{{ $paths = append $paths "/var/backups/coracle" }}{{ end -}}
{{- range $root.Values.extraVolumeMounts -}}
  {{- $paths = append $paths (print "/" .mountPath | clean | regexQuoteMeta) -}}
{{- end -}}
{{- $base := hasPrefix "/" $setting.value | ternary "" "/var/lib/etcd/" -}}
{{- if not (regexMatch (printf "^(%s)(/|$)" (join "|" $paths)) (print $base $setting.value | clean)) -}}
  {{- include "coracle.warn" (list $root (printf "%s is not in a persistent volume. Unless a webhook mounts one there, the members exit or lose their data: use a directory such as /var/lib/coracle." $setting.source)) -}}
{{- end -}}
{{- end -}}

{{- define "coracle.checkTimers" -}}
{{- $heartbeat := dig "heartbeat-interval" "value" "100" .settings -}}
{{- $election := dig "election-timeout" "value" "1000" .settings -}}
{{- if and (regexMatch "^[0-9]+$" (print $heartbeat $election)) (not .mayHaveMoreSettings) -}}
  {{- if not (and (int $heartbeat) (le (mul 5 $heartbeat) (int $election)) (le (int $election) 50000)) -}}
    {{- fail (printf "The members would exit with --heartbeat-interval=%s and --election-timeout=%s: set a timeout of at least five heartbeats and at most 50000." $heartbeat $election) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes the values and a flag's name; is not empty if extraArgs or extraEnv has that flag. */}}
{{- define "coracle.hasExtraFlag" -}}
{{- $values := first . -}}
{{- $name := last . -}}
{{- range $values.extraArgs -}}
  {{- if regexMatch (printf "^--?%s(=|$)" $name) (toString .) }}true{{ end -}}
{{- end -}}
{{- range $values.extraEnv -}}
  {{- if eq .name (include "coracle.variableOfFlag" $name) }}true{{ end -}}
{{- end -}}
{{- end -}}
