{{- include "seachange.validate" . }}
{{- $name := include "seachange.fullname" . }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tls.secretName) }}
{{- $secrets := include "seachange.nodeSecrets" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "seachange.labels" . | nindent 4 }}
spec:
  replicas: {{ ternary 0 .Values.replicaCount .Values.restore.enabled }}
  serviceName: {{ include "seachange.nodesService" . }}
  # No node is ready without a quorum, so pod 1 must not wait for pod 0.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy }}
  selector:
    matchLabels: {{- include "seachange.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "seachange.nodeLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      {{- /* By default, the Cluster Autoscaler does not evict a pod that has an emptyDir. */}}
      {{- $evictable := dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "seachange-tmp" }}
      annotations: {{- mergeOverwrite $evictable (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "seachange.podSettings" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{- toYaml . | nindent 10 }}
        {{- end }}
        podAntiAffinity:
          {{- $selector := dict "matchLabels" (include "seachange.nodeLabels" . | fromYaml) }}
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
          {{- if eq .Values.podAntiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{- toYaml $term | nindent 16 }}
          {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: seachange
          {{- include "seachange.containerSettings" . | nindent 10 }}
          args: [serve]
          envFrom:
            - configMapRef:
                name: {{ $name }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # For commands that are run with kubectl exec. `access bootstrap` must connect over loopback.
            - name: SEACHANGE_AT
              value: localhost:7070
            {{- $settings := merge (include "seachange.settings" . | fromYaml) .Values.settings }}
            {{- $temporary := and (include "seachange.sharesTemporaryVolume" .) "/var/lib/seachange" }}
            {{- include "seachange.environment" (dict "root" . "settings" $settings "temporary" $temporary) | nindent 12 }}
          ports:
            - {name: http, containerPort: 7070}
            - {name: peer, containerPort: 7071}
            {{- if .Values.kafka.enabled }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: {{ div .Values.startupTimeoutSeconds 2 }}
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            # One election must not take every pod out of the client Service.
            failureThreshold: 3
          volumeMounts:
            - name: {{ include "seachange.claimPrefix" . }}
              mountPath: /var/lib/seachange
            {{- if not (include "seachange.sharesTemporaryVolume" .) }}
            {{- include "seachange.temporaryMount" . | nindent 12 }}
            {{- end }}
            {{- include "seachange.secretMounts" $secrets | trim | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- if not (include "seachange.sharesTemporaryVolume" .) }}
        {{- include "seachange.temporaryVolume" . | nindent 8 }}
        {{- end }}
        {{- include "seachange.secretVolumes" $secrets | trim | nindent 8 }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ include "seachange.claimPrefix" . }}
      spec: {{- include "seachange.claimSpec" . | nindent 8 }}
