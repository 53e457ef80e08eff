{{/* The labels that select the objects of one component. Arguments: the root context and the component. */}}
{{- define "lapse.selector" -}}
app.kubernetes.io/name: lapse
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The labels and annotations of a pod. Arguments: the root context, the component, and the pod's own labels and annotations.
The selector has the highest precedence, and the common values have the lowest. */}}
{{- define "lapse.podMetadata" -}}
{{- $values := (first .).Values -}}
labels: {{ merge (include "lapse.selector" (slice . 0 2) | fromYaml) (index . 2 | default dict) ($values.commonLabels | default dict) | toJson }}
{{- with merge dict (index . 3 | default dict) ($values.commonAnnotations | default dict) }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The labels and annotations of any other object, with the same arguments as lapse.podMetadata. The last two are optional. */}}
{{- define "lapse.metadata" -}}
{{- $root := first . }}
{{- $arguments := concat . (list dict dict) }}
{{- $labels := dict "app.kubernetes.io/version" $root.Chart.AppVersion "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- include "lapse.podMetadata" (list $root (index . 1) (merge $labels (index $arguments 2 | default dict)) (index $arguments 3)) }}
{{- end }}

{{/* The DNS name of the headless Service. The name of each pod is a subdomain of it. */}}
{{- define "lapse.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The client addresses of the pods, separated by commas. */}}
{{- define "lapse.endpoints" -}}
{{- range $i := until (int .Values.replicaCount) }}{{ if $i }},{{ end }}{{ $.Release.Name }}-{{ add1 $i }}.{{ include "lapse.domain" $ }}:7400{{ end }}
{{- end }}

{{/* The address on which the programs listen. [::] includes IPv4, but it is not the default because it requires a kernel with IPv6. */}}
{{- define "lapse.listenHost" -}}
{{- $service := .Values.service }}
{{- or (has "IPv6" $service.ipFamilies) (hasSuffix "DualStack" (toString $service.ipFamilyPolicy)) | ternary "[::]" "0.0.0.0" }}
{{- end }}

{{/* Renders a map of sections as a configuration file. A list repeats its key. */}}
{{- define "lapse.ini" -}}
{{- range $section, $settings := . }}
[{{ $section }}]
{{- range $key, $value := $settings }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{ $key }} = {{ kindIs "float64" . | ternary (int64 .) . }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "lapse.nodeConfig" -}}
{{- $tls := "/etc/lapse/tls/${node-id}" }}
{{- $host := include "lapse.listenHost" . }}
{{- /* For listen.http, [::] excludes IPv4. The kubelet and Prometheus connect to the pod's primary address. */}}
{{- $httpHost := join "," .Values.service.ipFamilies | hasPrefix "IPv6" | ternary "[::]" "0.0.0.0" }}
{{- $defaults := dict
  "node" (dict "data-dir" "/var/lib/lapse/data")
  "listen" (dict "client" (print $host ":7400") "peer" (print $host ":7401") "http" (print $httpHost ":7402"))
  "tls" (dict "certificate" (print $tls "/tls.crt") "key" (print $tls "/tls.key") "ca-file" (print $tls "/ca.crt")) }}
{{- include "lapse.ini" (mergeOverwrite $defaults (deepCopy .Values.config)) | trim }}
{{- end }}

{{/* The fields that all pods of the chart share. */}}
{{- define "lapse.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers of the chart share. */}}
{{- define "lapse.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The specification of a PersistentVolumeClaim. Argument: a `storage` value. */}}
{{- define "lapse.claim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests:
    storage: {{ .size }}
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- /* Converts a Kubernetes quantity, such as 10Gi or 1.5T, to a whole number of KiB. */}}
{{- define "lapse.kibibytes" -}}
{{- $unit := regexFind "[MGT]i?$" . }}
{{- $bytes := dict "M" 1e6 "G" 1e9 "T" 1e12 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- divf (mulf (trimSuffix $unit .) (get $bytes $unit)) 1024 | int64 }}
{{- end }}
