# The nodes do not use the Kubernetes API. This account exists to carry a cloud provider's workload identity.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "seachange.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "seachange.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
