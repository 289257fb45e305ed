# Routes clients to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "seachange.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "seachange.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "seachange.nodeLabels" . | nindent 4 }}
  ports:
    # The port also carries TLS and the binary client protocol, so a service mesh must not parse it as HTTP.
    - {name: http, port: 7070, targetPort: http, appProtocol: tcp}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka, appProtocol: tcp}
    {{- end }}
---
# Gives each node a host name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "seachange.nodesService" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "seachange.labels" . | nindent 4 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  # The nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {{- include "seachange.nodeLabels" . | nindent 4 }}
  ports:
    - {name: http, port: 7070, targetPort: http, appProtocol: tcp}
    - {name: peer, port: 7071, targetPort: peer, appProtocol: tcp}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka, appProtocol: tcp}
    {{- end }}
