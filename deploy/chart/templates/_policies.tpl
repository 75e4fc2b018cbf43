{{/* Decides what the NetworkPolicy admits, and whether the release has an admission policy. */}}

{{/*
Returns the `mode` "all", "listed" with its `peers`, or "other-policies".

NetworkPolicies add up, so admitting all clients would undo a policy that already restricts them. One
that appears after the chart's may be meant as an addition, and must not lock the clients out.
*/}}
{{- define "coracle.admittedClients" -}}
{{- $policy := .Values.networkPolicy -}}
{{- $mode := "all" -}}
{{- if kindIs "slice" $policy.allowFrom -}}
  {{- $mode = "listed" -}}
{{- else if not $policy.allowFrom -}}
  {{- $labels := include "coracle.podLabels" . | fromYaml -}}
  {{- $installed := "" -}}
  {{- range (include "without the right to manage NetworkPolicies, set networkPolicy.enabled=false" . | fromYaml).items -}}
    {{- if eq .metadata.name (print (include "coracle.name" $) "-members") -}}
      {{- $installed = dig "metadata" "annotations" "coracle/clients" "" . -}}
    {{- else if and (has "Ingress" .spec.policyTypes) (include "coracle.selects" (list .spec.podSelector $labels)) -}}
      {{- $mode = "other-policies" -}}
    {{- end -}}
  {{- end -}}
  {{- if eq $installed "listed" -}}
    {{- include "coracle.rejectLoss" (dict "value" "networkPolicy.allowFrom" "off" "it to all") -}}
  {{- else if eq $installed "all" -}}
    {{- $mode = "all" -}}
  {{- end -}}
{{- end -}}
{{- dict "mode" $mode "peers" (eq $mode "listed" | ternary $policy.allowFrom list) | toYaml -}}
{{- end -}}

{{/* A template cannot catch a forbidden lookup, but Helm's error shows the template's name. */}}
{{- define "without the right to manage NetworkPolicies, set networkPolicy.enabled=false" -}}
{{- lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "" | toYaml -}}
{{- end -}}

{{/* Takes a label selector and labels; is not empty if they match. */}}
{{- define "coracle.selects" -}}
{{- $selector := first . | default dict -}}
{{- $labels := last . -}}
{{- $terms := $selector.matchExpressions | default list -}}
{{- range $key, $value := $selector.matchLabels -}}
  {{- $terms = append $terms (dict "key" $key "operator" "In" "values" (list $value)) -}}
{{- end -}}
{{- $matches := true -}}
{{- range $terms -}}
  {{- $exists := hasKey $labels .key -}}
  {{- $isIn := and $exists (has (get $labels .key) (.values | default list)) -}}
  {{- $matches = and $matches (get (dict "In" $isIn "NotIn" (not $isIn) "Exists" $exists "DoesNotExist" (not $exists)) .operator) -}}
{{- end -}}
{{- if $matches }}true{{ end -}}
{{- end -}}

{{/* The client, metrics and console ports, also those from extraArgs and extraEnv, as a JSON list. */}}
{{- define "coracle.admittedPorts" -}}
{{- $ports := list "2379" "2381" "2390" -}}
{{- $peerPorts := list "2380" -}}
{{- range $name, $setting := .Settings -}}
  {{- range hasPrefix "listen-" $name | ternary $setting.value "" | splitList "," -}}
    {{- $port := regexFind ":[0-9]+$" (trim .) | trimPrefix ":" -}}
    {{- if eq $name "listen-peer-urls" -}}
      {{- $peerPorts = append $peerPorts $port -}}
    {{- else if and $port (not (include "coracle.isLoopback" .)) -}}
      {{- $ports = append $ports $port -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range .Values.networkPolicy.extraPorts -}}
  {{- if has (toString .) $peerPorts -}}
    {{- fail (printf "networkPolicy.extraPorts would open the peer port: remove %v." .) -}}
  {{- end -}}
  {{- $ports = append $ports (toString .) -}}
{{- end -}}
{{- uniq $ports | toJson -}}
{{- end -}}

{{/*
Unset, admissionPolicy is true where the installer can be expected to have cluster-wide rights.
Templates cannot ask for their rights, but an installer that is confined to the namespace has a
RoleBinding there. A release keeps its policy if a RoleBinding appears later.
*/}}
{{- define "coracle.readAdmissionPolicy" -}}
{{- if and (not (hasKey .Values "admissionPolicy")) (.Capabilities.APIVersions.Has "admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy") -}}
  {{- $_ := set .Values "admissionPolicy" (include "without cluster-wide rights, set admissionPolicy=false" . | empty | not) -}}
{{- end -}}
{{- end -}}

{{- define "without cluster-wide rights, set admissionPolicy=false" -}}
{{- $name := include "coracle.name" . -}}
{{- $budget := lookup "policy/v1" "PodDisruptionBudget" .Release.Namespace $name -}}
{{- if or (dig "metadata" "annotations" "coracle/admission-policy" "" $budget) (not (lookup "rbac.authorization.k8s.io/v1" "RoleBinding" .Release.Namespace "").items) -}}
  {{- $_ := lookup "admissionregistration.k8s.io/v1" "ValidatingAdmissionPolicy" "" (print $name "." .Release.Namespace) -}}
  true
{{- end -}}
{{- end -}}
