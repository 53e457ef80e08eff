{{- /* The alerts and the dashboard depend on the labels "job" and "cluster". */}}
{{- define "lapse.scrape" -}}
relabelings:
  - {action: replace, targetLabel: job, replacement: {{ last . }}}
  - {action: replace, targetLabel: cluster, replacement: "{{ (first .).Release.Namespace }}/{{ (first .).Release.Name }}"}
  - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}

{{- define "lapse.monitoringMetadata" -}}
{{- $root := first . -}}
name: {{ $root.Release.Name }}-{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
{{ include "lapse.metadata" (list $root "monitoring" $root.Values.monitoring.labels) }}
{{- end }}

{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "lapse.monitoringMetadata" (list . "nodes") | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "lapse.selector" (list . "node") | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      {{- include "lapse.scrape" (list . "lapse-nodes") | nindent 6 }}
{{- range $name, $agent := .Values.agents }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "lapse.monitoringMetadata" (list $ (print "agent-" $name)) | nindent 2 }}
spec:
  namespaceSelector:
    matchNames: [{{ $agent.namespace | default $.Release.Namespace | quote }}]
  selector:
    matchLabels: {lapse-agent: {{ $.Release.Name }}-agent-{{ $name }}}
  podMetricsEndpoints:
    - port: lapse-metrics
      {{- include "lapse.scrape" (list $ "lapse-points") | nindent 6 }}
{{- end }}
---
# LapseClusterMissing fires while a cluster with this series has no pod.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "lapse.monitoringMetadata" (list . "expected") | nindent 2 }}
spec:
  groups:
    - name: lapse-expected
      rules:
        - record: cluster:lapse_expected:info
          expr: vector(1)
          labels: {cluster: "{{ .Release.Namespace }}/{{ .Release.Name }}"}
{{- if .Values.monitoring.alerts }}
{{- $rules := .Files.Get "files/lapse-alerts.yml" }}
{{- with .Values.monitoring.docsUrl }}
{{- $rules = replace `{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}` (trimSuffix "/" .) $rules }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "lapse.monitoringMetadata" (list . "alerts") | nindent 2 }}
spec: {{- $rules | nindent 2 }}
{{- end }}
{{- end }}
