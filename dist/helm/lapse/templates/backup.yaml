{{- if .Values.backup.enabled }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backups
  namespace: {{ .Release.Namespace | quote }}
  {{- include "lapse.metadata" (list . "backup" dict (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec: {{- include "lapse.claim" .Values.backup.storage | nindent 2 }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
  namespace: {{ .Release.Namespace | quote }}
  {{- include "lapse.metadata" (list . "backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata: {{- include "lapse.metadata" (list . "backup") | nindent 6 }}
    spec:
      # Without a deadline, one job that cannot start would block all later backups.
      activeDeadlineSeconds: 7200
      template:
        metadata: {{- include "lapse.podMetadata" (list . "backup" .Values.backup.podLabels .Values.backup.podAnnotations) | nindent 10 }}
        spec:
          {{- include "lapse.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "lapse.container" . | nindent 14 }}
              command: [lapse, cluster, backup, /backups, --keep, "{{ .Values.backup.keep }}", --timeout, 1m]
              env:
                - {name: LAPSE_ENDPOINTS, value: {{ include "lapse.endpoints" . | quote }}}
                - {name: LAPSE_CERTIFICATE, value: /etc/lapse/tls/tls.crt}
                - {name: LAPSE_KEY, value: /etc/lapse/tls/tls.key}
                - {name: LAPSE_CA_FILE, value: /etc/lapse/tls/ca.crt}
                - {name: LAPSE_GROUP_ACCESS, value: "yes"}
                - {name: HOME, value: /tmp}
              resources: {{ toJson .Values.backup.resources }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: tls, mountPath: /etc/lapse/tls, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ .Release.Name }}-backups}
            - name: tls
              secret:
                secretName: {{ .Release.Name }}-backup
                defaultMode: 288 # 0440
            - name: tmp
              emptyDir: {}
{{- end }}
