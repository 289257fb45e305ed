{{- if .Values.podDisruptionBudget.enabled -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "seachange.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "seachange.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "seachange.nodeLabels" . | nindent 6 }}
{{- end }}
