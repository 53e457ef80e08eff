{{- /* A container that runs lapse. Arguments: the root context, the container's name, and the arguments of lapse. */}}
{{- define "lapse.backupContainer" -}}
{{- $root := first . -}}
name: {{ index . 1 }}
{{ include "lapse.container" $root }}
command: {{ concat (list "lapse") (slice . 2) (list "--timeout" "1m") | toJson }}
env:
  - {name: LAPSE_ENDPOINTS, value: {{ include "lapse.endpoints" $root | quote }}}
  - {name: LAPSE_CERTIFICATE, value: /etc/lapse/tls/tls.crt}
  - {name: LAPSE_KEY, value: /etc/lapse/tls/tls.key}
  - {name: LAPSE_CA_FILE, value: /etc/lapse/tls/ca.crt}
  - {name: LAPSE_GROUP_ACCESS, value: "yes"}
  - {name: HOME, value: /tmp}
resources: {{ toJson $root.Values.backup.resources }}
volumeMounts:
  - {name: backups, mountPath: /backups}
  - {name: tls, mountPath: /etc/lapse/tls, readOnly: true}
  - {name: tmp, mountPath: /tmp}
{{- end }}

{{- /* The container of backup.copy. It cannot change the backups, and does not receive the job's certificate. */}}
{{- define "lapse.copyContainer" -}}
{{- $copy := .Values.backup.copy }}
{{- $defaults := pick (include "lapse.container" . | fromYaml) "securityContext" "terminationMessagePolicy" }}
{{- $mounts := list (dict "name" "backups" "mountPath" "/backups" "readOnly" true) (dict "name" "copy-tmp" "mountPath" "/tmp") }}
{{- $fixed := dict "name" "copy" "volumeMounts" (concat $mounts ($copy.volumeMounts | default list)) }}
{{- mergeOverwrite $defaults (deepCopy $copy) $fixed | toJson }}
{{- end }}

{{- if .Values.backup.enabled }}
{{- $backup := .Values.backup }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backups
  namespace: {{ .Release.Namespace | quote }}
  {{- include "lapse.metadata" (list . "backup" dict (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec: {{- include "lapse.claim" $backup.storage | nindent 2 }}
{{- range $job, $schedule := dict "backup" $backup.schedule "audit" $backup.auditSchedule }}
{{- $copies := and (eq $job "audit") $backup.copy }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $.Release.Name }}-{{ $job }}
  namespace: {{ $.Release.Namespace | quote }}
  {{- include "lapse.metadata" (list $ "backup") | nindent 2 }}
spec:
  schedule: {{ quote $schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata: {{- include "lapse.metadata" (list $ "backup") | nindent 6 }}
    spec:
      # Without a deadline, one job that cannot start would block all later backups.
      activeDeadlineSeconds: 7200
      {{- if eq $job "audit" }}
      # The next scheduled job is the retry.
      backoffLimit: 0
      {{- end }}
      template:
        metadata: {{- include "lapse.podMetadata" (list $ "backup" $backup.podLabels $backup.podAnnotations) | nindent 10 }}
        spec:
          {{- include "lapse.pod" $ | nindent 10 }}
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          restartPolicy: Never
          {{- $audit := include "lapse.backupContainer" (list $ "audit" "audit" "backup" "/backups/audit" "--accept-lost-records") }}
          {{- if $copies }}
          # Each container starts only after the previous one has succeeded, so a failed copy is never confirmed.
          initContainers:
            - {{ $audit | indent 14 | trim }}
            - {{ include "lapse.copyContainer" $ }}
          {{- end }}
          containers:
            {{- if $copies }}
            - {{ include "lapse.backupContainer" (list $ "confirm" "audit" "backup" "/backups/audit" "--confirm") | indent 14 | trim }}
            {{- else if eq $job "audit" }}
            - {{ $audit | indent 14 | trim }}
            {{- else }}
            - {{ include "lapse.backupContainer" (list $ "backup" "cluster" "backup" "/backups" "--keep" (toString $backup.keep)) | indent 14 | trim }}
            {{- end }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ $.Release.Name }}-backups}
            - name: tls
              secret:
                secretName: {{ $.Release.Name }}-backup
                defaultMode: 288 # 0440
            - name: tmp
              emptyDir: {}
            {{- if $copies }}
            - name: copy-tmp
              emptyDir: {}
            {{- range $backup.extraVolumes }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
{{- end }}
{{- end }}
