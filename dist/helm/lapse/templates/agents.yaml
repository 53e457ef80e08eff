{{- $host := include "lapse.listenHost" . }}
{{- range $name, $agent := .Values.agents }}
{{- $namespace := $agent.namespace | default $.Release.Namespace }}
{{- /* The kubelet and Prometheus reach the metrics port from addresses that the chart cannot know. */}}
{{- $defaults := dict
  "cluster" (dict "endpoints" (include "lapse.endpoints" $)
    "certificate" "/etc/lapse/tls/tls.crt" "key" "/etc/lapse/tls/tls.key" "ca-file" "/etc/lapse/tls/ca.crt")
  "point" (dict "id" (print $namespace ".${hostname}") "scope" $agent.scope "state-directory" "/var/lib/lapse-agent/state")
  "http" (dict "listen" "127.0.0.1:7480")
  "metrics" (dict "listen" (print $host ":7483") "allow" (eq $host "[::]" | ternary "0.0.0.0/0, ::/0" "0.0.0.0/0")) }}
{{- $settings := include "lapse.ini" (mergeOverwrite $defaults (deepCopy ($agent.config | default dict))) | trim }}
{{- /* The agent would reject these files only when a pod next starts. */}}
{{- $file := print $settings "\n" $agent.maps }}
{{- $hasPorts := regexMatch `(?m)^ *ports *= *\d` $file }}
{{- if not (or $hasPorts (regexMatch `(?m)^ *termination *= *(none|sessions) *$` $file)) }}
{{- fail (printf "agents.%[1]s would leave sessions open after a revocation: set agents.%[1]s.config.point.termination to sessions for a program that closes its own connections, or set agents.%[1]s.config.connections.ports for a reverse proxy, which requires NET_ADMIN. To only check new access, set agents.%[1]s.config.point.termination to none" $name) }}
{{- end }}
{{- if and $hasPorts (regexMatch `(?m)^ *proxy *= *(caddy|traefik|custom) *$` $file) (not (regexMatch `(?m)^ *connection-header *= *\w` $file)) }}
{{- fail (printf "agents.%[1]s cannot find the connections of its proxy: set agents.%[1]s.config.http.connection-header, or replace the ports with agents.%[1]s.config.point.termination: none" $name) }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-agent-{{ $name }}
  namespace: {{ quote $namespace }}
  {{- include "lapse.metadata" (list $ "agent") | nindent 2 }}
data:
  agent.conf: |
    {{- $settings | nindent 4 }}
    {{- with $agent.maps }}
    {{- trim . | nindent 4 }}
    {{- end }}
{{- end }}
