{{- if .Values.restore.enabled -}}
{{- $restore := .Values.restore }}
{{- $secrets := include "seachange.restoreSecrets" . }}
{{- if not $restore.dryRun -}}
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
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "seachange.restoreJob" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "seachange.labels" . | nindent 4 }}
spec:
  # A second run resumes an unfinished restore, and refuses a directory with any other data.
  backoffLimit: {{ int $restore.backoffLimit }}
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
            {{- range $key, $value := pick $restore "cluster" "epoch" "toTime" "sourceTieringUrl" }}
            {{- if $value }}
            - {{ printf "--%s=%v" (kebabcase $key) $value | quote }}
            {{- end }}
            {{- end }}
            {{- range $key, $value := pick $restore "toIndex" "beforeChange" "retrySeconds" }}
            {{- /* Null means unset, but 0 is a value. */}}
            {{- if not (kindIs "invalid" $value) }}
            - --{{ kebabcase $key }}={{ int64 $value }}
            {{- end }}
            {{- end }}
            {{- range list "dryRun" "keepTokens" "resetTls" "acceptLostEvents" "acceptDamagedLog" "ignoreDigests" "json" }}
            {{- if get $restore . }}
            - --{{ kebabcase . }}
            {{- end }}
            {{- end }}
            {{- if $restore.sourceTieringCredentialsSecretName }}
            - --source-tiering-credentials-file=/etc/seachange/source-tiering-credentials/credentials
            {{- end }}
            {{- range $restore.extraArgs }}
            - {{ quote . }}
            {{- end }}
          {{- /* These are variables, not flags, so that extraEnv overrides them as it does for the nodes. */}}
          {{- $settings := include "seachange.tieringAccess" . | fromYaml }}
          env: {{- include "seachange.environment" (dict "root" . "settings" $settings) | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/seachange
            {{- include "seachange.temporaryMount" . | nindent 12 }}
            {{- include "seachange.secretMounts" $secrets | trim | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: data
          {{- if $restore.dryRun }}
          {{- /* A dry run only measures the free space of this volume. */}}
          {{- include "seachange.ephemeralClaim" . | nindent 10 }}
          {{- else }}
          persistentVolumeClaim:
            claimName: {{ include "seachange.firstClaim" . }}
          {{- end }}
        {{- include "seachange.temporaryVolume" . | nindent 8 }}
        {{- include "seachange.secretVolumes" $secrets | trim | nindent 8 }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
