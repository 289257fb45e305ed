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
{{- if and (.Values.temporaryVolume).sizeLimit (.Values.temporaryVolume).source }}
{{- fail "The size limit applies only to the default temporary volume. Set either temporaryVolume.sizeLimit or temporaryVolume.source." }}
{{- end }}
{{- include "seachange.validateTiering" . }}
{{- with .Values.serviceMonitor }}
{{- if and .enabled (not $.Values.insecureNetwork) (not .tokenSecretName) }}
{{- fail "Prometheus cannot read the metrics of a secured cluster without a token. Set serviceMonitor.tokenSecretName." }}
{{- end }}
{{- end }}
{{- if .Values.restore.enabled }}
{{- include "seachange.validateRestore" . }}
{{- else if .Values.restore.dryRun }}
{{- fail "restore.dryRun alone would start the nodes and test nothing. Also set restore.enabled=true." }}
{{- else }}
{{- include "seachange.validateScaleDown" . }}
{{- end }}
{{- end }}

{{- define "seachange.validateTiering" -}}
{{- $values := include "seachange.tieringValues" . | fromYaml }}
{{- range $key, $_ := $values }}
{{- if get ($.Values.settings | default dict) $key }}
{{- fail (printf "The setting %s is configured under both tiering and settings. Remove settings.%s." $key $key) }}
{{- end }}
{{- end }}
{{- if and $values.tiering_credentials_file $values.tiering_instance_credentials }}
{{- fail "Tiered storage has two sources of credentials. Set either tiering.credentialsSecretName or tiering.instanceCredentials." }}
{{- end }}
{{- $hasUrl := (include "seachange.tieringAccess" . | fromYaml).tiering_url }}
{{- range .Values.extraEnv }}
{{- $hasUrl = or $hasUrl (eq .name "SEACHANGE_TIERING_URL") }}
{{- end }}
{{- if and $values (not $hasUrl) }}
{{- fail "Tiered storage has credentials or a key, but no bucket. Set tiering.url." }}
{{- end }}
{{- if and .Values.restore.enabled .Values.restore.sourceTieringUrl (not $hasUrl) }}
{{- fail "The restore has no bucket to copy the offloaded segments to. Set tiering.url." }}
{{- end }}
{{- end }}

{{- define "seachange.validateRestore" -}}
{{- if .Release.IsUpgrade }}
{{- fail "restore.enabled would stop all nodes, so helm upgrade does not accept it. To start the nodes after a restore, set restore.enabled=false. To restore, uninstall the release first." }}
{{- end }}
{{- if not (or .Values.restore.from .Values.backup.url) }}
{{- fail "There is no backup to restore. Set restore.from or backup.url." }}
{{- end }}
{{- if gt (list .Values.restore.toTime .Values.restore.toIndex .Values.restore.beforeChange | compact | len) 1 }}
{{- fail "The restore has several targets. Set only one of restore.toTime, restore.toIndex and restore.beforeChange." }}
{{- end }}
{{- if and .Values.restore.sourceTieringCredentialsSecretName (not .Values.restore.sourceTieringUrl) }}
{{- fail "The restore has credentials for the old cluster's bucket, but not its URL. Set restore.sourceTieringUrl." }}
{{- end }}
{{- $others := printf "^%s-%s-[1-9][0-9]*$" (include "seachange.claimPrefix" .) (include "seachange.fullname" .) }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if and (regexMatch $others .metadata.name) (not $.Values.restore.dryRun) }}
{{- fail (printf "The volume claim %s still exists, so its pod would run the old cluster next to the restored one. Set persistence.claimPrefix to an unused prefix, or restore under another release name." .metadata.name) }}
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
