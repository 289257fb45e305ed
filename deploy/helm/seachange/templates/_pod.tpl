{{/* The parts of a pod that the nodes and the restore Job have in common. */}}

{{- define "seachange.podSettings" -}}
serviceAccountName: {{ include "seachange.fullname" . }}
automountServiceAccountToken: false
{{- /* Service links would add variables that start with SEACHANGE_, which is the prefix of the node's settings. */}}
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "seachange.containerSettings" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
resources: {{- toYaml .Values.resources | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* Maps directories in /etc/seachange to the names of Secrets, which are empty if they are not configured. */}}
{{- define "seachange.bucketSecrets" -}}
backup-credentials: {{ .Values.backup.credentialsSecretName | quote }}
backup-key: {{ .Values.backup.keySecretName | quote }}
tiering-credentials: {{ (.Values.tiering).credentialsSecretName | quote }}
tiering-key: {{ (.Values.tiering).keySecretName | quote }}
{{- end }}

{{- define "seachange.restoreSecrets" -}}
{{ include "seachange.bucketSecrets" . }}
source-tiering-credentials: {{ .Values.restore.sourceTieringCredentialsSecretName | quote }}
{{- end }}

{{- define "seachange.nodeSecrets" -}}
{{ include "seachange.bucketSecrets" . }}
tls: {{ .Values.tls.secretName | quote }}
client-facing-tls: {{ .Values.tls.clientFacingSecretName | quote }}
{{- end }}

{{/* Takes one of the maps above. The files belong to root, so the node reads them through its fsGroup. */}}
{{- define "seachange.secretVolumes" -}}
{{- range $directory, $secret := fromYaml . }}
{{- if $secret }}
- name: {{ $directory }}
  secret:
    secretName: {{ $secret | quote }}
    defaultMode: 288 # 0440
{{- end }}
{{- end }}
{{- end }}

{{- define "seachange.secretMounts" -}}
{{- range $directory, $secret := fromYaml . }}
{{- if $secret }}
- name: {{ $directory }}
  mountPath: /etc/seachange/{{ $directory }}
  readOnly: true
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root context and a map of settings. Server-side apply rejects duplicates, so extraEnv replaces a variable. */}}
{{- define "seachange.environment" -}}
{{- $extra := .root.Values.extraEnv | default list }}
{{- $replaced := dict }}
{{- range $extra }}
{{- $_ := set $replaced .name true }}
{{- end }}
{{- $own := list }}
{{- range append (include "seachange.variables" .settings | fromYamlArray) (dict "name" "TMPDIR" "value" (.temporary | default "/tmp")) }}
{{- if not (hasKey $replaced .name) }}
{{- $own = append $own . }}
{{- end }}
{{- end }}
{{- concat $own $extra | toYaml }}
{{- end }}

{{/* Is empty if extraVolumeMounts already provides /tmp. */}}
{{- define "seachange.temporaryMount" -}}
{{- $paths := list }}
{{- range .Values.extraVolumeMounts }}
{{- $paths = append $paths (clean .mountPath) }}
{{- end }}
{{- if not (has "/tmp" $paths) -}}
- name: seachange-tmp
  mountPath: /tmp
{{- end }}
{{- end }}

{{/* Is not empty if a node's TMPDIR is its data volume. With an emptyDir, `kubectl drain` would need another flag. */}}
{{- define "seachange.sharesTemporaryVolume" -}}
{{- $volume := .Values.temporaryVolume | default dict }}
{{- if and (include "seachange.temporaryMount" .) (not $volume.source) (not $volume.sizeLimit) }}true{{ end }}
{{- end }}

{{- define "seachange.temporaryVolume" -}}
{{- $volume := .Values.temporaryVolume | default dict }}
{{- if include "seachange.temporaryMount" . -}}
- name: seachange-tmp
  {{- if $volume.source }}
  {{- toYaml $volume.source | nindent 2 }}
  {{- else if .Values.restore.dryRun }}
  {{- /* A dry run writes all data here, which could fill the Kubernetes node's own disk. */}}
  {{- include "seachange.ephemeralClaim" . | nindent 2 }}
  {{- else if $volume.sizeLimit }}
  emptyDir:
    sizeLimit: {{ $volume.sizeLimit | quote }}
  {{- else }}
  emptyDir: {}
  {{- end }}
{{- end }}
{{- end }}

{{- define "seachange.ephemeralClaim" -}}
ephemeral:
  volumeClaimTemplate:
    spec: {{- include "seachange.claimSpec" . | nindent 6 }}
{{- end }}

{{- define "seachange.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.persistence.storageClassName }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.persistence.size | quote }}
{{- end }}
