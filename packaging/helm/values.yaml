# See docs/guides/kubernetes.md.

# For the `condition` of a parent chart.
enabled: true

# Brokers, at least 3. Raising it rebalances; lowering it drains first, and deletes the drained volumes.
replicas: 3

image:
  repository: jangbu
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Keeps the metadata version after an upgrade, so that `helm rollback` works.
holdVersion: false

# A broker's default memory budget follows the limit.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

# The guide has the steps to raise the size. The class cannot change after the installation.
storage:
  size: 20Gi
  className: ""

# hosts: each broker needs its own machine. zones: the same, in at least three zones, which become the racks.
# none: brokers can share a machine, as in a test.
placement: zones
nodeSelector: {}
tolerations: []
# The rule of `placement` is added to it.
affinity: {}
priorityClassName: ""

# These three apply to every pod: the brokers, the operator, the hooks and the test.
podAnnotations: {}
podLabels: {}
# null removes a field. The brokers need an fsGroup to read their secrets, from here or from the platform.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# true leaves the three ids above to OpenShift, unless you changed them. auto detects it, and keeps the ids of a release that has them.
openshift: auto

# For the pods of the hooks and the test, over podAnnotations and podLabels.
hooks:
  podAnnotations: {}
  podLabels: {}

# The Service of the Kafka and HTTP ports.
service:
  annotations: {}

# Publishes the HTTP port: the console, the HTTP API, the schema registry and the metrics.
ingress:
  enabled: false
  className: ""
  # Those that make ingress-nginx and OpenShift use TLS to secured brokers are added.
  annotations: {}
  # For example [kafka.example.com]. The brokers accept these names from browsers.
  hosts: []
  # As in an Ingress, for example [{secretName: console-tls}]. The default of an entry's `hosts` is all of them.
  tls: []
  # Needed if the port asks for no login. Whoever reaches it can then read and delete everything.
  allowUnauthenticated: false

security:
  # TLS, SASL, ACLs and authenticated peers. It cannot change after the installation.
  enabled: true
  # generated: the operator issues and renews them. cert-manager: `issuerRef` does.
  # init: the secrets RELEASE-node-1 and so on hold the files of `jangbu init --secure`, whose user is then the administrator.
  certificates: generated
  # An issuer that puts ca.crt into its secrets, for example {name: private-ca, kind: ClusterIssuer}.
  issuerRef: {}
  # Further names or IP addresses for every certificate, such as that of the console.
  extraHosts: []
  # Principals besides User:admin that ACLs do not restrict.
  superUsers: []

# A listener for clients outside Kubernetes, with one Service for each broker.
external:
  enabled: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  annotations: {}
  loadBalancerSourceRanges: []
  # The address that each broker advertises, in the order of the pods, for example {host: kafka-1.example.com, port: 9094}.
  # With NodePort, `port` is the node port. An entry can have `annotations` for its Service.
  brokers: []

# For backups and tiered storage.
objectStore:
  # s3://, gs:// or az:// with BUCKET/PREFIX, or file:// with a volume that all pods share.
  url: ""
  endpoint: ""
  region: ""
  accessKeyId: ""
  # The secret with the S3 secret key, the Google service account key, or the Azure key or SAS token.
  secret: {name: "", key: secret-key}
  # Uses the role of the machine or of the service account instead.
  instanceCredentials: false

# Fills a new release from a backup, with the endpoint and the keys of `objectStore`.
restore:
  # The original's store, followed by /CLUSTER_ID if it holds several clusters.
  from: ""
  # A time such as 2026-01-31T12:00:00Z. The default is the newest point.
  to: ""
  allowGaps: false

# Topics, users, ACLs, quotas and schemas, applied after each installation and upgrade. See docs/guides/cluster-file.md.
clusterFile:
  # As values, or as text: --set-file clusterFile.content=cluster.yaml
  content: null
  # Of the text: yaml or toml.
  format: yaml
  # A secret whose keys are the variables that `password_env` names.
  secret: ""

monitoring:
  # These two need the Prometheus operator.
  podMonitor: false
  rules: false
  # A ConfigMap for Grafana's sidecar.
  dashboard: false
  # For the three, so that Prometheus and Grafana select them.
  labels: {}

# Further node settings, as the text of a TOML file. See docs/reference/generated/node-settings.md.
config: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

serviceAccount:
  # Of the brokers, for example eks.amazonaws.com/role-arn.
  annotations: {}

# Admits only brokers to the peer port.
networkPolicy: true
# Further ports that it opens to all, such as those of a service mesh's proxy.
networkPolicyPorts: []
# Refuses `kubectl scale`, which would not drain. It is a cluster-wide resource, and is left out before Kubernetes 1.30.
scaleGuard: true

operator:
  # The default is the brokers' image. Set it while that is older than the chart.
  image: ""
  # Health checks that do not hold back a restart. With [fault_tolerance], partitions with one or two replicas go offline meanwhile.
  ignoredChecks: []
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {memory: 512Mi}

# Compatibility with the plain manifest. Neither can change after the installation.
fullnameOverride: ""
firstOrdinal: 1

# Do not set it. Its absence shows that `--reuse-values` has kept the defaults of chart 0.4.0, which lack podSecurityContext.
defaultsVersion: 2
