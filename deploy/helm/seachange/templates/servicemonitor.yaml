{{- if .Values.serviceMonitor.enabled -}}
{{- $monitor := .Values.serviceMonitor -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "seachange.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "seachange.labels" . | fromYaml) $monitor.labels | toYaml | nindent 4 }}
spec:
  # Only the headless Service has these labels, so each node is scraped once, whether or not it is ready.
  selector:
    matchLabels: {{- include "seachange.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ $monitor.interval }}
      {{- if .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ include "seachange.clientHost" . }}
        ca:
          secret:
            name: {{ coalesce $monitor.caSecretName .Values.tls.clientFacingSecretName .Values.tls.secretName | quote }}
            key: ca.crt
      {{- end }}
      {{- with $monitor.tokenSecretName }}
      authorization:
        type: Bearer
        credentials:
          name: {{ . | quote }}
          key: token
      {{- end }}
      relabelings:
        # The alert rules select this job name.
        - {action: replace, targetLabel: job, replacement: seachange}
        # The default is the pod's IP address, which changes whenever the pod is replaced.
        - action: replace
          targetLabel: instance
          sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name]
          separator: /
{{- end }}
