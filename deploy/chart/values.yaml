# The chart's settings. docs/chart.md in Coracle's manual has examples, and says which can change.
#
# Keys that decide security or recovery are commented out, because the chart tells a missing key
# from a blank one. A blank one, such as "" from an unset variable, is an error.

# The number of members: 1, 3 or 5. You can raise it later.
replicas: 3

# The name of the StatefulSet and of the clients' Service. The default is the release's name, with
# "-coracle" appended unless it contains "coracle". It cannot change later.
fullnameOverride: ""

image:
  # Replaces the registry in `repository`. global.imageRegistry comes first.
  registry: ""
  repository: coracle
  # The default is the chart's version.
  tag: ""
  # sha256:…
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets, besides those in global.imagePullSecrets.
  pullSecrets: []

# Each member's volume. It stays after `helm uninstall`.
storage:
  size: 8Gi
  # Empty for the default class, and "-" for volumes without a class.
  className: ""

# The size of the database at which members refuse writes. Give the volume four times as much.
quotaBytes: 2Gi

# Whether members with empty volumes and no backup wait for a snapshot of etcd or Coracle, instead
# of beginning an empty cluster. It can stay set. Unset, it is false, but the chart refuses to begin
# in a release that has volumes of etcd.
# startFromSnapshot: false

# "space" discards the oldest history when the quota needs the room, but keeps the retention.
# "periodic" keeps only the retention. With "revision", the retention is a number of revisions.
compaction:
  mode: space
  retention: 5m

# TLS for clients and between members. `secret`, `issuer.name` or `issuer.create` enables it. It
# cannot be enabled or disabled later.
# tls:
#   # Optional. True insists on TLS, and false allows blank keys.
#   enabled: true
#   # A Secret with tls.crt, tls.key and ca.crt. The certificate must be valid for servers and
#   # clients, and for *.NAME-peers, *.NAME-peers.NAMESPACE.svc and the names that clients use.
#   secret: coracle-tls
#   # cert-manager issues and renews the certificate in `secret`, by default NAME-tls.
#   issuer:
#     # Creates the Issuer NAME-ca, with a root CA for this release alone.
#     create: true
#     # Or an existing issuer. It needs a dedicated root CA with a fixed key.
#     name: my-ca
#     # Issuer or ClusterIssuer; or the kind and the group of an external issuer.
#     kind: Issuer
#     group: cert-manager.io
#     # The chart reads the issuer to check its type. Skip that if you lack the permission.
#     skipCheck: false
#   # More names and addresses for cert-manager's certificate, such as those of a load balancer, or
#   # the Service's full name if the cluster's domain is not cluster.local.
#   dnsNames: []
#   ipAddresses: []
#   # Whether clients need a certificate from the CA in ca.crt.
#   clientCertAuth: true

# The clients' Service.
service:
  # ClusterIP, NodePort or LoadBalancer. If empty, it is ClusterIP.
  type: ""
  annotations: {}

# Admits only members to the peer port.
networkPolicy:
  enabled: true
  # Who may reach the client, metrics and console ports: "all", or a list like a NetworkPolicy's
  # `from`. Unset, it is "all", or [] if other policies already select the members.
  # allowFrom: [{ podSelector: { matchLabels: { app: shop } } }]
  # More TCP ports for these clients, such as those of a sidecar.
  extraPorts: []

# With `secret`, the members create the user root, and enable authentication.
# rootPassword:
#   # Optional. True insists on a password, and false allows blank keys.
#   enabled: true
#   # A Secret with the password under `key`.
#   secret: coracle-root
#   key: password

# `s3` or `claim` enables the backup.
# backup:
#   # Optional. True insists on a backup. False allows blank keys, and ends a running backup.
#   enabled: true
#   # The destination: either a bucket, or a PersistentVolumeClaim that all members can mount at
#   # once (ReadWriteMany).
#   s3: s3://BUCKET/PREFIX
#   claim: backups
#   # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
#   credentialsSecret: false
#   retention: 168h
#   compress: false
#   # Public keys of age.
#   encryptTo: []
#   # Whether the members restore the backup when all their volumes are empty.
#   startFromBackup: true
#   # A Secret with age's private key under "identity". Starting from an encrypted backup needs it.
#   identitySecret: coracle-age

# `endpoints` makes the release a standby of another etcd or Coracle cluster. A standby has its
# primary's users, so rootPassword.secret must hold the password of the primary's root.
# standby:
#   # Optional. True insists on a primary. False allows blank keys, and drops the primary after a
#   # promotion.
#   enabled: true
#   # The primary's client URLs.
#   endpoints: [https://10.0.0.1:2379, https://10.0.0.2:2379, https://10.0.0.3:2379]
#   # A Secret with the primary's CA in ca.crt.
#   caSecret: primary-ca
#   # A Secret with a client certificate for the primary in tls.crt and tls.key.
#   certificateSecret: primary-client
#   # A Secret with the password of `user` under `passwordKey`. The user needs the role root.
#   passwordSecret: coracle-root
#   passwordKey: password
#   user: root

# Limits for callers, as in --limits-file. A change needs no restart.
limits:
  mode: enforce
  # rules: [{ user: batch, requests-per-second: 200 }]

# A member that exceeds a memory limit is killed, so there is none by default.
resources:
  requests: { cpu: 100m, memory: 256Mi }

# The web page on port 2390 of each pod. It uses the clients' TLS and users.
console:
  enabled: false
  write: false

# One JSON line for each write, login and denial on standard output. The ordinary log is on
# standard error; `kubectl logs` shows both.
# auditLog: false

# Objects for the Prometheus Operator, which must be installed.
prometheus:
  podMonitor: false
  # The alerts cover all members that Prometheus scrapes, so one release with them is enough.
  rules: false
  # The labels by which your Prometheus selects these objects.
  labels: {}

# Makes the API server refuse fewer replicas, also from `helm rollback`, `kubectl scale` and Argo CD.
# It needs Kubernetes 1.30, and the right to create a ValidatingAdmissionPolicy. Unset, it is true
# unless the namespace has a RoleBinding, which suggests an installer without cluster-wide rights.
# admissionPolicy: true

# Further flags, such as --log-level=debug, and further entries for the pod. An ETCD_… variable
# must not repeat a flag: for example, set quotaBytes instead of ETCD_QUOTA_BACKEND_BYTES.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

podAnnotations: {}
podLabels: {}
# On OpenShift, the chart leaves these three IDs out unless you change them. To decide that
# yourself, set global.compatibility.openshift.adaptSecurityContext to "force" or "disabled".
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise each start of a pod visits every file of a backup's claim.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
# The pods' account, for example one with a role for S3.
serviceAccount:
  create: false
  # An existing account, or the name of the created one, which defaults to that of the StatefulSet.
  name: ""
  annotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
# Members run on different nodes if possible, unless you set podAntiAffinity; {} there disables that.
affinity: {}
