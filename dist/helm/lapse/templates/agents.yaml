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
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-agent-{{ $name }}
  namespace: {{ quote $namespace }}
  {{- include "lapse.metadata" (list $ "agent") | nindent 2 }}
data:
  agent.conf: |
    {{- include "lapse.ini" (mergeOverwrite $defaults (deepCopy ($agent.config | default dict))) | trim | nindent 4 }}
    {{- with $agent.maps }}
    {{- trim . | nindent 4 }}
    {{- end }}
{{- end }}
