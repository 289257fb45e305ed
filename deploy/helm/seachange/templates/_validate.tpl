{{/* Rejects combinations of values that values.schema.json could not explain. */}}
{{- define "seachange.validate" -}}
{{- $name := include "seachange.fullname" . }}
{{- /* A pod's revision label is the name and 11 more characters, and a label has at most 63. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "%q cannot name the nodes: it must start with a letter and have at most 52 characters from a-z, 0-9 and \"-\". Set fullnameOverride." $name) }}
{{- end }}
{{- if not (or .Values.tls.secretName .Values.insecureNetwork) }}
{{- fail "The nodes have no certificate. Set tls.secretName, or set insecureNetwork=true to run without TLS and authentication." }}
{{- end }}
{{- if and (or .Values.tls.clientFacingSecretName .Values.tls.peerNames) (not .Values.tls.secretName) }}
{{- fail "tls.clientFacingSecretName and tls.peerNames require a node certificate. Set tls.secretName." }}
{{- end }}
{{- if and (lt (int .Values.replicaCount) 3) (not .Values.allowOutage) }}
{{- fail "A cluster of fewer than three replicas loses its quorum whenever a pod restarts, including during a rolling upgrade. Raise replicaCount, or set allowOutage=true." }}
{{- end }}
{{- if le (int .Values.terminationGracePeriodSeconds) (int .Values.drainDelaySeconds) }}
{{- fail "Nodes would be killed before they have drained. Set terminationGracePeriodSeconds to more than drainDelaySeconds." }}
{{- end }}
{{- if and .Values.backup.credentialsSecretName .Values.backup.instanceCredentials }}
{{- fail "The backup has two sources of credentials. Set either backup.credentialsSecretName or backup.instanceCredentials." }}
{{- end }}
{{- with .Values.serviceMonitor }}
{{- if and .enabled (not $.Values.insecureNetwork) (not .tokenSecretName) }}
{{- fail "Prometheus cannot read the metrics of a secured cluster without a token. Set serviceMonitor.tokenSecretName." }}
{{- end }}
{{- end }}
{{- if .Values.restore.enabled }}
{{- include "seachange.validateRestore" . }}
{{- else }}
{{- include "seachange.validateScaleDown" . }}
{{- end }}
{{- end }}

{{- define "seachange.validateRestore" -}}
{{- if .Release.IsUpgrade }}
{{- fail "restore.enabled would stop all nodes, so helm upgrade does not accept it. To start the nodes after a restore, set restore.enabled=false. To restore, uninstall the release first." }}
{{- end }}
{{- if not (or .Values.restore.from .Values.backup.url) }}
{{- fail "There is no backup to restore. Set restore.from or backup.url." }}
{{- end }}
{{- if and .Values.restore.toTime .Values.restore.toIndex }}
{{- fail "The restore has two targets. Set either restore.toTime or restore.toIndex." }}
{{- end }}
{{- $others := printf "^data-%s-[1-9][0-9]*$" (include "seachange.fullname" .) }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch $others .metadata.name }}
{{- fail (printf "The volume claim %s still exists, so its pod would run the old cluster next to the restored one. Delete the old claims, or restore under another release name." .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "seachange.validateScaleDown" -}}
{{- $name := include "seachange.fullname" . }}
{{- $replicas := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- $reuses := dig "data" "SEACHANGE_REUSE_REMOVED" "" (lookup "v1" "ConfigMap" .Release.Namespace $name) }}
{{- if and (lt (int .Values.replicaCount) (int $replicas)) (eq $reuses "true") }}
{{- fail "Cannot scale down: reuseRemoved is enabled, so removed members may have joined again. Upgrade with reuseRemoved=false and the current replicaCount, remove the members, and then scale down." }}
{{- end }}
{{- end }}
