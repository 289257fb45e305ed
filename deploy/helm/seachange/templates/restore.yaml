{{- if .Values.restore.enabled -}}
{{- $restore := .Values.restore }}
{{- $secrets := include "seachange.backupSecrets" . -}}
# The StatefulSet later uses this claim for pod 0, because it has the expected name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "seachange.firstClaim" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "seachange.nodeLabels" . | nindent 4 }}
  annotations:
    # The claim must survive the upgrade that disables the restore.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "seachange.claimSpec" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "seachange.fullname" . }}-restore
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "seachange.labels" . | nindent 4 }}
spec:
  # `restore` refuses a directory that is not empty, so a second run cannot damage or complete the first one.
  backoffLimit: 0
  template:
    metadata:
      {{- $labels := set (include "seachange.releaseLabels" . | fromYaml) "app.kubernetes.io/component" "restore" }}
      labels: {{- merge $labels .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "seachange.podSettings" . | nindent 6 }}
      restartPolicy: Never
      {{- with .Values.nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: restore
          {{- include "seachange.containerSettings" . | nindent 10 }}
          args:
            - restore
            - {{ printf "--from=%s" ($restore.from | default .Values.backup.url) | quote }}
            - --data={{ include "seachange.dataDirectory" . }}
            {{- range $key, $value := include "seachange.backupAccess" . | fromYaml }}
            - --{{ replace "_" "-" $key }}{{ if kindIs "string" $value }}={{ $value }}{{ end }}
            {{- end }}
            {{- with $restore.cluster }}
            - {{ printf "--cluster=%s" . | quote }}
            {{- end }}
            {{- with $restore.epoch }}
            - {{ printf "--epoch=%s" . | quote }}
            {{- end }}
            {{- with $restore.toTime }}
            - {{ printf "--to-time=%s" . | quote }}
            {{- end }}
            {{- with $restore.toIndex }}
            - --to-index={{ int64 . }}
            {{- end }}
            {{- if $restore.keepTokens }}
            - --keep-tokens
            {{- end }}
            {{- if $restore.resetTls }}
            - --reset-tls
            {{- end }}
          {{- with .Values.extraEnv }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/seachange
            {{- include "seachange.secretMounts" $secrets | trim | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: {{ include "seachange.firstClaim" . }}
        {{- include "seachange.secretVolumes" $secrets | trim | nindent 8 }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
