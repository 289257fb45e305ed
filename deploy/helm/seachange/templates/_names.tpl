{{- define "seachange.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride }}
{{- else if contains "seachange" .Release.Name -}}
{{ .Release.Name }}
{{- else -}}
{{ .Release.Name }}-seachange
{{- end -}}
{{- end }}

{{/* The headless Service, which gives each pod a stable host name. */}}
{{- define "seachange.nodesService" -}}
{{ include "seachange.fullname" . }}-nodes
{{- end }}

{{- define "seachange.nodesDomain" -}}
{{ include "seachange.nodesService" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "seachange.clientHost" -}}
{{ include "seachange.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* After `helm upgrade --reuse-values`, the values that release 0.3.0 lacked have no defaults. */}}
{{- define "seachange.claimPrefix" -}}
{{ .Values.persistence.claimPrefix | default "data" }}
{{- end }}

{{- define "seachange.restoreJob" -}}
{{ include "seachange.fullname" . }}-{{ if .Values.restore.dryRun }}dry-run{{ else }}restore{{ end }}
{{- end }}

{{/* The name that the StatefulSet gives to the volume claim of pod 0. */}}
{{- define "seachange.firstClaim" -}}
{{ include "seachange.claimPrefix" . }}-{{ include "seachange.fullname" . }}-0
{{- end }}

{{/* A subdirectory of the volume, whose top directory belongs to root and may contain lost+found. */}}
{{- define "seachange.dataDirectory" -}}
/var/lib/seachange/data
{{- end }}

{{- define "seachange.releaseLabels" -}}
app.kubernetes.io/name: seachange
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the nodes, but not the pod of the restore Job. */}}
{{- define "seachange.nodeLabels" -}}
{{ include "seachange.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "seachange.labels" -}}
{{ include "seachange.releaseLabels" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}
