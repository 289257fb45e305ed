# See docs/guides/kubernetes.md for the procedures that use these values.

# Name of the StatefulSet and the client Service, and prefix of the other objects. The default is the release name,
# followed by "-seachange" unless it already contains that word.
fullnameOverride: ""
# DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

image:
  repository: seachange
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Number of nodes. Before you lower it, remove the surplus members with `seachange members set`.
replicaCount: 3
# Permits fewer than three replicas. Such a cluster stops serving whenever a pod restarts, including during upgrades.
allowOutage: false
# Lets the nodes create a new cluster if all of them have empty volumes.
bootstrap: true
# Lets a pod whose volume belongs to a removed member discard that data and join again. Enable it only while you scale
# up: as long as it is enabled, a member that you remove joins again when its container restarts.
reuseRemoved: false

tls:
  # Secret with the nodes' certificate (tls.crt), its key (tls.key) and the CA certificates (ca.crt).
  secretName: ""
  # Certificate names that identify nodes. If the list is empty, the certificate must have the organization "nodes".
  peerNames: []
  # Secret with a separate, server-only certificate for clients (tls.crt and tls.key).
  clientFacingSecretName: ""
# Permits connections without TLS or credentials. Any pod that can reach the nodes can then read and change all data.
insecureNetwork: false

backup:
  # Destination of the continuous backup: s3://, gs://, az:// or file://. Backup is disabled if this is empty.
  url: ""
  # Secret whose key "credentials" contains KEY=VALUE lines.
  credentialsSecretName: ""
  # Obtains credentials from the cloud provider's workload identity or metadata service instead.
  instanceCredentials: false
  # Secret whose key "key" contains the encryption key file.
  keySecretName: ""
  # Retention window. If this is null, the node's default applies.
  retainHours: null
  # Lets empty nodes create a cluster although the destination contains the backup of another cluster.
  allowOtherClusters: false

tiering:
  # Bucket for the offloaded segments of streams and topics: s3://, gs://, az:// or file://. Tiered storage is disabled
  # if this is empty.
  url: ""
  # Secret whose key "credentials" contains KEY=VALUE lines.
  credentialsSecretName: ""
  # Obtains credentials from the cloud provider's workload identity or metadata service instead.
  instanceCredentials: false
  # Secret whose key "key" contains the encryption key file. It must retain every key that an existing object needs.
  keySecretName: ""

restore:
  # Starts no nodes, and runs a Job that restores a backup to the volume of pod 0. Only `helm install` accepts this.
  enabled: false
  # Makes the Job test the restore on volumes that are deleted with its pod. It writes to no bucket.
  dryRun: false
  # The backup to restore. The default is backup.url. The Job uses the credentials and the key under `backup`.
  from: ""
  # Id of the cluster to restore, if the URL contains several.
  cluster: ""
  # Epoch to restore, if the cluster was recovered and the target exists in several epochs.
  epoch: ""
  # The point to restore to: a time, a log index, or just before the change with this id. The default is the latest entry.
  toTime: ""
  toIndex: null
  beforeChange: null
  # The old cluster's bucket of offloaded segments, if it is not tiering.url. The Job copies them to tiering.url.
  sourceTieringUrl: ""
  # Secret whose key "credentials" gives access to that bucket. The default is the credentials under `tiering`.
  sourceTieringCredentialsSecretName: ""
  # Accepts the old cluster's tokens in the new cluster.
  keepTokens: false
  # Drops the settings of `seachange tls require`, `tls trust` and `tls distrust`.
  resetTls: false
  # Continues although offloaded events are lost. Without this value, the Job lists them and fails.
  acceptLostEvents: false
  # If `from` is a data directory with a damaged log, restores its readable entries.
  acceptDamagedLog: false
  # Continues if the replay produces a different digest than the old cluster recorded.
  ignoreDigests: false
  # Time for which each object is retried, from 0 to 240. If this is null, the command's default applies.
  retrySeconds: null
  # Number of times that Kubernetes replaces a failed or evicted pod of the Job. The new pod resumes the restore.
  backoffLimit: 0
  # Prints the result as JSON.
  json: false
  # Further arguments of `seachange restore`.
  extraArgs: []

kafka:
  # Serves the Kafka protocol on port 9092.
  enabled: false

# Other node settings, with the keys of the configuration file, such as `cache_bytes: 1GiB`.
settings:
  log_json: true
# Time for which a stopping node fails its readiness probe but still serves, so that Services stop routing to it.
drainDelaySeconds: 5
# Time that a node has to stop, including the drain delay.
terminationGracePeriodSeconds: 60
# Time that a starting node has to respond to /healthz before it is restarted.
startupTimeoutSeconds: 1800
# RollingUpdate, or OnDelete to restart the pods yourself.
updateStrategy: RollingUpdate

# Kubernetes does not allow changes to these values after the installation.
persistence:
  size: 20Gi
  # If this is empty, the default storage class is used.
  storageClassName: ""
  # First part of the volume claims' names: "data", or "data-" and a suffix. A restore with a new prefix leaves the old
  # cluster's volumes untouched.
  claimPrefix: data

# The volume at TMPDIR, for `backup verify`, `replay`, imports and dry runs. By default, a node uses a directory on
# its data volume, a restore an emptyDir, and a dry run an ephemeral volume with the size and class under `persistence`.
temporaryVolume:
  # Use an emptyDir with this size limit. Kubernetes evicts a pod that exceeds it.
  sizeLimit: ""
  # A volume source to use instead, such as `ephemeral: {volumeClaimTemplate: ...}`.
  source: {}

resources:
  requests:
    cpu: "1"
    memory: 1Gi

service:
  type: ClusterIP
  annotations: {}

serviceAccount:
  annotations: {}

podDisruptionBudget:
  enabled: true

serviceMonitor:
  # Requires the Prometheus Operator.
  enabled: false
  interval: 15s
  labels: {}
  # Secret whose key "token" contains a token for reading /metrics. Required with TLS.
  tokenSecretName: ""
  # Secret whose key "ca.crt" verifies the certificate that clients see. The default is tls.clientFacingSecretName, or
  # else tls.secretName.
  caSecretName: ""

# "required" schedules every pod on a different Kubernetes node. "preferred" lets pods share one if necessary.
podAntiAffinity: required
nodeAffinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # The default policy would make every data file group-accessible each time that the volume is mounted.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# These apply to the nodes and to the restore Job.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
