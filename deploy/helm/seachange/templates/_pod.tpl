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
{{- define "seachange.backupSecrets" -}}
backup-credentials: {{ .Values.backup.credentialsSecretName | quote }}
backup-key: {{ .Values.backup.keySecretName | quote }}
{{- end }}

{{- define "seachange.nodeSecrets" -}}
{{ include "seachange.backupSecrets" . }}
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

{{- define "seachange.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.persistence.storageClassName }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.persistence.size | quote }}
{{- end }}
