{{- $name := include "seachange.fullname" . }}
{{- $peers := list }}
{{- range until (int .Values.replicaCount) }}
{{- $peers = append $peers (printf "%s-%d.%s:7071" $name . (include "seachange.nodesDomain" $)) }}
{{- end -}}
# These settings matter only to a node that is not a member yet. They are kept out of the pod template so that changing
# them, for example by scaling, restarts no pod. A container reads them each time that it starts.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "seachange.labels" . | nindent 4 }}
data:
  # Every replica is listed, so one surviving volume is enough to prevent the creation of a second cluster.
  SEACHANGE_JOIN: {{ join "," $peers | quote }}
  SEACHANGE_BOOTSTRAP: {{ .Values.bootstrap | quote }}
  SEACHANGE_REUSE_REMOVED: {{ .Values.reuseRemoved | quote }}
