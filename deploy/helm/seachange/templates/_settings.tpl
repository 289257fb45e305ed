{{/* The settings that give access to the backup destination, by their keys in the configuration file. */}}
{{- define "seachange.backupAccess" -}}
{{- if .Values.backup.credentialsSecretName }}
backup_credentials_file: /etc/seachange/backup-credentials/credentials
{{- end }}
{{- if .Values.backup.instanceCredentials }}
backup_instance_credentials: true
{{- end }}
{{- if .Values.backup.keySecretName }}
backup_key_file: /etc/seachange/backup-key/key
{{- end }}
{{- end }}

{{/* The settings that the values under `tiering` stand for. */}}
{{- define "seachange.tieringValues" -}}
{{- with .Values.tiering }}
{{- with .url }}
tiering_url: {{ . | quote }}
{{- end }}
{{- if .credentialsSecretName }}
tiering_credentials_file: /etc/seachange/tiering-credentials/credentials
{{- end }}
{{- if .instanceCredentials }}
tiering_instance_credentials: true
{{- end }}
{{- if .keySecretName }}
tiering_key_file: /etc/seachange/tiering-key/key
{{- end }}
{{- end }}
{{- end }}

{{/* The settings that give access to the tiering bucket. In release 0.3.0, they could only be under `settings`. */}}
{{- define "seachange.tieringAccess" -}}
{{- $settings := merge (include "seachange.tieringValues" . | fromYaml) .Values.settings }}
{{- pick $settings "tiering_url" "tiering_credentials_file" "tiering_instance_credentials" "tiering_key_file" | toYaml }}
{{- end }}

{{/* The node settings that the chart manages, except for those in the ConfigMap. */}}
{{- define "seachange.settings" -}}
{{- $host := printf "$(POD_NAME).%s" (include "seachange.nodesDomain" .) -}}
name: $(POD_NAME)
data: {{ include "seachange.dataDirectory" . }}
http: 0.0.0.0:7070
peer: 0.0.0.0:7071
advertise_http: {{ $host }}:7070
advertise_peer: {{ $host }}:7071
drain_delay: {{ .Values.drainDelaySeconds }}
{{- if .Values.kafka.enabled }}
kafka: 0.0.0.0:9092
advertise_kafka: {{ $host }}:9092
{{- end }}
{{- if .Values.insecureNetwork }}
insecure_network: true
{{- end }}
{{- if .Values.tls.secretName }}
ca: /etc/seachange/tls/ca.crt
certificate: /etc/seachange/tls/tls.crt
certificate_key: /etc/seachange/tls/tls.key
{{- end }}
{{- with .Values.tls.peerNames }}
peer_names: {{ join "," . | quote }}
{{- end }}
{{- if .Values.tls.clientFacingSecretName }}
client_facing_certificate: /etc/seachange/client-facing-tls/tls.crt
client_facing_certificate_key: /etc/seachange/client-facing-tls/tls.key
{{- end }}
{{- include "seachange.tieringValues" . }}
{{- if .Values.backup.url }}
backup_url: {{ .Values.backup.url | quote }}
{{- include "seachange.backupAccess" . }}
{{- with .Values.backup.retainHours }}
backup_retain_hours: {{ int64 . }}
{{- end }}
{{- if .Values.backup.allowOtherClusters }}
backup_allow_other_clusters: true
{{- end }}
{{- end }}
{{- end }}

{{/* Turns a map of settings into environment variables. toJson keeps large numbers out of scientific notation. */}}
{{- define "seachange.variables" -}}
{{- range $key, $value := . }}
- name: SEACHANGE_{{ upper $key }}
  value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
{{- end }}
{{- end }}
