"""Ordinary spellings of a value give the right objects, alone and under a parent chart."""

import json
import re
import shutil
import unittest

from support import (
    AGE_KEY,
    CHART,
    REPOSITORY,
    SERVICE_NAMES,
    VERSION,
    Failed,
    blocks,
    new_folder,
    run,
    shell,
)

DIGEST = "sha256:" + "a" * 64
FLAG_LIST = "deploy/chart/flags.yaml"
OPENSHIFT = "--api-versions=security.openshift.io/v1"
IDS = {"runAsUser", "runAsGroup", "fsGroup"}
MIRROR = "global: {imageRegistry: mirror.example/all/}\n"
BACKUP = "backup:\n  claim: backups\n  "
ENCRYPTED = f"{BACKUP}encryptTo: [{AGE_KEY}]\n  identitySecret: age"
TLS = "tls: {secret: a}\n"
PASSWORD = "rootPassword: {secret: a}\n"
STANDBY = "standby:\n  endpoints: ['https://a:2379', 'https://[::1]:2379']\n  "
RULE = "limits:\n  rules:\n  - user: batch\n    "
NODE_POOL = """affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: In, values: [infra]}]}]
"""
EXTRA_VOLUME = "extraVolumes: [{name: a, emptyDir: {}}]\nextraVolumeMounts:\n- name: a\n  "
# Values, and a line or a part of one that they must give.
SPELLINGS = {
    "quotaBytes: 8Gi": "--quota-backend-bytes=8589934592\n",
    "quotaBytes: 1.5Gi": "--quota-backend-bytes=1610612736\n",
    "quotaBytes: 8 GiB": "--quota-backend-bytes=8589934592\n",
    "quotaBytes: 500MB": "--quota-backend-bytes=500000000\n",
    "quotaBytes: 8e9": "--quota-backend-bytes=8000000000\n",
    "quotaBytes: '8589934592'": "--quota-backend-bytes=8589934592\n",
    "storage: {size: 1.5Gi}": 'storage: "1.5Gi"',
    "storage: {size: 10GB}": 'storage: "10G"',
    "storage: {size: 10737418240}": 'storage: "10737418240"',
    "storage: {className: '-'}": 'storageClassName: ""',
    "replicas: '5'": "replicas: 5\n",
    "compaction: {retention: 1.5h}": "--auto-compaction-retention=1.5h\n",
    "compaction: {retention: 1w1.5d30m}": "--auto-compaction-retention=168h36h30m\n",
    "compaction: {mode: revision, retention: 1000000}": "--auto-compaction-retention=1000000\n",
    f"{BACKUP}retention: 2w": "--backup-retention=2w\n",
    f"{BACKUP}retention: 30 days": "--backup-retention=30 days\n",
    f"{BACKUP}encryptTo: {AGE_KEY}\n  identitySecret: age": f"--backup-encrypt-to={AGE_KEY}\n",
    f"{BACKUP}s3:": "--backup-to=/var/backups/coracle",
    "backup: {s3: 's3://$(BUCKET)/a b'}": "--backup-to=s3://$(BUCKET)/a b",
    f"{RULE}bytes-per-second: 1.5Mi": "bytes-per-second: 1.5MiB\n",
    f"{RULE}requests-per-second: 0.5": "requests-per-second: 0.5\n",
    f"{RULE}watchers: 0": "watchers: 0\n",
    STANDBY: '"--standby-of=https://a:2379,https://[::1]:2379"',
    "standby: {endpoints: 'http://a:1, http://b:1'}": '"--standby-of=http://a:1,http://b:1"',
    f"{STANDBY}caSecret: ca": "--standby-trusted-ca-file=/etc/coracle/standby-ca/ca.crt",
    f"{STANDBY}certificateSecret: b": "mountPath: /etc/coracle/standby-certificate,",
    f"{STANDBY}passwordSecret: b\n  passwordKey: c": '[{"key":"c","path":"password"}]',
    f"{STANDBY}passwordSecret: b\n  user: copy": '"--standby-user=copy"',
    f"{STANDBY}enabled: true": '"/readyz?exclude=primary"',
    "extraArgs: ['--standby-of=http://a:1']": '"/readyz?exclude=primary"',
    "startFromSnapshot: true": "--start-from-snapshot\n",
    "extraArgs: [--snapshot-count, 1000000]": '- "1000000"\n',
    "extraArgs: [-enable-pprof, --log-level, WARN, --scrub-interval=7d]": "--scrub-interval=7d",
    "extraArgs: [--quota-backend-bytes=-1, '--max-txn-ops=$(OPS)']": "--quota-backend-bytes=-1",
    "extraArgs: [--heartbeat-interval=500, --election-timeout=2500]": "--election-timeout=2500",
    "extraArgs: [--future, a, --other]\nimage: {tag: 99.0.0}": '"--future"',
    f"{EXTRA_VOLUME}mountPath: /wal/\nextraArgs: [--wal-dir=/wal/a]": "--wal-dir=/wal/a",
    "extraEnv: [{name: ETCD_SNAPSHOT_COUNT, value: 5000}]": "ETCD_SNAPSHOT_COUNT",
    "extraEnv: [{name: ETCD_BACKUP_TO, valueFrom: {secretKeyRef: {name: a, key: b}}}]": "key: b",
    "extraEnv: [{name: ETCD_UNKNOWN, value: a}, {name: ETCD_MAX_TXN_OPS}]": "ETCD_UNKNOWN",
    "resources: {limits: {cpu: 0.1, memory: 0.25Gi}}": "memory: 0.25Gi",
    "resources: {limits: {cpu: 1, memory: null}}": "limits:\n              cpu: 1\n            req",
    "limits: {rules: [{address: 10.0.0.0/8}, {address: 'fd00::/8'}, {address: '*'}]}": "fd00::/8",
    "tls: {issuer: {name: ca, kind: ClusterIssuer}}": "kind: ClusterIssuer\n    name: ca\n",
    "tls: {issuer: {name: ca, kind: Own, group: own.example}}": "group: own.example\n",
    "tls: {issuer: {name: ca}, secret: own}": 'spec:\n  secretName: "own"',
    "tls: {issuer: {name: ca}, dnsNames: [etcd, localhost]}": "- localhost\n    - etcd\n  #",
    "tls: {issuer: {name: ca}, ipAddresses: [192.0.2.1]}": "ipAddresses:\n    - 192.0.2.1\n",
    "service: {type: LoadBalancer, annotations: {internal: true}}": (
        '    internal: "true"\nspec:\n  type: LoadBalancer\n'
    ),
    "": "spec:\n  type: ClusterIP\n",
    "tls: {enabled: true, secret: a, issuer: {name: ''}}": "--client-cert-auth\n",
    "rootPassword: {enabled: 'true', secret: a}": 'key: "password"',
    "backup: {s3: 's3://a', credentialsSecret: false, encryptTo: []}": "--start-from-backup\n",
    "serviceAccount: {create: true}": "serviceAccountName: shop-coracle\n",
    "serviceAccount: {create: true, annotations: {id: 123456789012}}": 'id: "123456789012"\n',
    "serviceAccount: {create: true, name: own}": 'Account\nmetadata:\n  name: "own"',
    "serviceAccount: {name: own}": "serviceAccountName: own\n",
    "extraEnv: [{name: A, value: 1000000}]": 'value: "1000000"\n',
    "podAnnotations: {port: 2381, scrape: true}": 'port: "2381"\n        scrape: "true"\n',
    "nodeSelector: {ssd: true}": 'ssd: "true"\n',
    "image: {tag: 20270101}": '"coracle:20270101"',
    f"image: {{digest: '{DIGEST}'}}": f'"coracle@{DIGEST}"',
    f"image: {{tag: '{DIGEST}'}}": f'"coracle@{DIGEST}"',
    f"image: {{tag: 'v1@{DIGEST}'}}": f'"coracle:v1@{DIGEST}"',
    f"image: {{tag: v1, digest: '{DIGEST}'}}": f'"coracle:v1@{DIGEST}"',
    f"image: {{repository: 'coracle@{DIGEST}'}}": f'"coracle@{DIGEST}"',
    "image: {repository: 'own.example:5000/coracle:v1'}": '"own.example:5000/coracle:v1"',
    "image: {repository: 'localhost:5000/coracle'}": f'"localhost:5000/coracle:{VERSION}"',
    "image: {registry: own.example}": f'"own.example/coracle:{VERSION}"',
    f"{MIRROR}image: {{registry: own.example}}": '"mirror.example/all/coracle:',
    f"{MIRROR}image: {{repository: own.example/a/coracle}}": '"mirror.example/all/a/coracle:',
    f"{MIRROR}image: {{repository: a/coracle}}": '"mirror.example/all/a/coracle:',
    f"{MIRROR}image: {{repository: mirror.example/all/coracle}}": '"mirror.example/all/coracle:',
    f"{TLS}extraArgs: [--tls-min-version=TLS1.3]": "--tls-min-version=TLS1.3",
    "extraArgs: [--tls-min-version=TLS1.2, --tls-max-version=TLS1.3]": "--tls-max-version=TLS1.3",
    "image: {pullSecrets: a}": "imagePullSecrets:\n        - name: a\n      con",
    "global: {imagePullSecrets: [a, {name: b}]}\nimage: {pullSecrets: [{name: a}, c]}": (
        "imagePullSecrets:\n        - name: a\n        - name: b\n        - name: c\n      con"
    ),
}
# Values that mean the same as none.
DEFAULTS = [
    "console:\nprometheus:",
    "service:\nserviceAccount:\naffinity: {podAntiAffinity: null}",
    "tls: {enabled: false, secret: '', clientCertAuth: null}\nrootPassword: {enabled: 'false'}",
    "backup: {enabled: false, s3: '', startFromBackup: null, encryptTo: null}",
    "service: {type: null}\nserviceAccount: {create: 'false'}",
    "service: {type: ''}",
    "standby: {enabled: 'false', endpoints: '', caSecret: ''}",
    "extraArgs:\nextraEnv:\npodLabels:\ntolerations:\naffinity:\nfullnameOverride:",
    "image: {tag: null, pullSecrets: null}\nstorage: {className: null}\nlimits: {rules: []}",
    "startFromSnapshot: 'false'\nadmissionPolicy: 'false'\nconsole: {enabled: 'false'}",
    "podSecurityContext: {enabled: true}\nquotaBytes: 2147483648",
    "global: {imageRegistry: '', imagePullSecrets: [], compatibility: other, more: 1}",
]
REFUSED = {
    "quotaBytes: 8 gigs": "Write a size",
    "quotaBytes: 500m": "Write a size",
    "quotaBytes: 0Gi": "Write a size",
    "quotaBytes: -1": "Write a size",
    "quotaBytes: 99999Pi": "Write a size",
    "storage: {size: 1.5.1Gi}": "Write a size",
    "compaction: {retention: 1.5}": "Write a time",
    "compaction: {mode: revision, retention: 1d}": "number of revisions",
    f"{BACKUP}retention: 7": "Write a time",
    "image: {tag: 0.10}": "in quotes",
    "image: {repository: 'coracle:v1', tag: v2}": "ends with a tag",
    f"image: {{tag: 'v1@{DIGEST}', digest: '{DIGEST}'}}": "two digests",
    "image: {pullSecrets: [{secret: a}]}": "pullSecrets",
    "extraArgs: [log-level=debug]": "neither a flag",
    "startFromSnapshot: 'no'": "startFromSnapshot",
    "tls: {secret: a, issuer: {kind: ClusterIssuer}}": "a kind but no name",
    "tls: {secret: a, dnsNames: [etcd]}": "set tls.issuer.name",
    "tls: {issuer: {name: ca, kind: clusterissuer}}": "Issuer or ClusterIssuer",
    "tls: {issuer: {name: ca}, ipAddresses: [etcd]}": "not an IP address",
    "tls: {issuer: {name: ca}, dnsNames: [192.0.2.1]}": "to tls.ipAddresses",
    "service: {type: Loadbalancer}": "type",
    "serviceAccount: {annotations: {a: b}}": "serviceAccount.create=true",
    "serviceAccountName: own": "serviceAccountName",
}
# Values with which the pods would not be created, exit, or never become ready.
FATAL = {
    "extraEnv: [{name: ETCD_QUOTA_BACKEND_BYTES, value: 1}]": "set quotaBytes instead",
    "extraEnv: [{name: ETCD_NAME, value: ''}]": "the chart sets that flag",
    f"{BACKUP}retention: 1d\nextraEnv: [{{name: ETCD_BACKUP_TO}}]": "set backup.s3",
    "extraEnv: [{name: ETCD_METRICS, value: basic}]\nextraArgs: [-metrics, basic]": "only one",
    "extraEnv: [{name: ETCD_ENABLE_PPROF, value: 'yes'}]": "true or false",
    "extraEnv: [{name: ETCD_AUTH_TOKEN, value: jwt}]": "sign-method",
    "extraEnv: [{TZ: UTC}]": "name",
    "extraArgs: [--config-file=/a, --max-txn-ops=a]": "whole number",
    "extraArgs: [-config-file=, -logger=a]\nextraEnv: [{name: ETCD_CONFIG_FILE, value: a}]": "zap",
    "extraArgs: [--max-txn-ops=a, --max-txn-ops=1]": "whole number",
    "extraArgs: [--auth-token=]": "sign-method",
    "extraArgs: [--version]": "would stop",
    "extraArgs: [--, --enable-pprof]": "unknown flag",
    f"extraArgs: [--future]\nimage: {{tag: 'v0.4.0@{DIGEST}'}}": "unknown flag",
    "extraArgs: [--log-level=warning]\nimage: {tag: latest}": "debug, info, warn",
    "extraArgs: [--data-dir=]": "in a volume",
    "extraArgs: [--loglevel=debug]": "unknown flag --loglevel",
    "extraArgs: [--log-level debug]": "space after --log-level",
    "extraArgs: [--log-level]": "has no value",
    "extraArgs: [--log-level=warning]": "debug, info, warn",
    "extraArgs: [--enable-pprof, 'true']": "neither a flag",
    "extraArgs: [--max-request-bytes=10Mi]": "whole number",
    "extraArgs: [--experimental-warning-apply-duration=100]": "a duration",
    "extraArgs: [--initial-cluster-state=old]": "new or existing",
    "extraArgs: [--heartbeat-interval=500]": "five heartbeats",
    "extraArgs: [--limits-file=]": "a file",
    "extraEnv: [{name: ETCD_BACKUP_TO}]": "a destination",
    "extraArgs: [--backup-encrypt-to=]": "a public key",
    "extraArgs: ['--listen-metrics-urls=http://0.0.0.0:9090']": "the probes",
    "extraArgs: ['--listen-peer-urls=http://0.0.0.0:7001']": "the other members",
    "extraArgs: [--discovery-srv=example]": "list of members",
    "tls: {secret: a}\nextraArgs: [--experimental-peer-skip-client-san-verification]": "old name",
    "extraVolumes: [{name: limits, emptyDir: {}}]": "volume called limits",
    "extraVolumeMounts: [{name: a, mountPath: /tmp}]": "volume at /tmp",
    f"{EXTRA_VOLUME}mountPath: /tmp": "volume at /tmp",
    "resources: {limits: {memory: 128Mi}}": "below the request of 256Mi",
    "resources: {limits: {cpu: 0.05}}": "below the request of 100m",
    "resources: {requests: {memory: 512m}, limits: {memory: 512m}}": "less than a megabyte",
    "resources: {requests: {memory: 4GB}}": "cannot read",
    "podSecurityContext: {runAsUser: 0}": "runAsNonRoot",
    "image: {repository: /coracle}": "not an image reference",
    "image: {repository: 'https://own.example/coracle'}": "not an image reference",
    "backup: {s3: 's3://key:secret@bucket'}": "BUCKET/PREFIX",
    "backup: {s3: 's3://bucket/a?region=b'}": "BUCKET/PREFIX",
    f"{BACKUP}retention: 500ms": "at least 1s",
    f"{BACKUP}encryptTo: [{AGE_KEY[:-1]}]\n  identitySecret: age": "incomplete",
    "limits: {rules: [{address: '1:2:3'}]}": "not an address",
    "limits: {rules: [{address: '::ffff:192.0.2.1'}]}": "without ::ffff:",
    "limits: {rules: [{address: 0.0.0.0}]}": "for all addresses",
    "limits: {rules: [{certificate: a}]}": "tls.clientCertAuth",
    "limits: {rules: [{certificate: CN=a}]}\ntls: {secret: a}": "exact common name",
    "limits: {rules: [{address: '*'}, {user: root}]}": "rule 1 matches first",
    "limits: {rules: [{user: a}, {user: '*'}, {user: b, address: '::1'}]}": "rule 2 matches first",
    "limits: {rules: [{address: 10.0.0/8}]}": "not an address",
    "limits: {rules: [{address: 10.0.0.0/33}]}": "not an address",
    "standby: {endpoints: ['10.0.0.1:2379']}": "not a client URL",
    "standby: {endpoints: ['http://shop-coracle.default.svc:2379']}": "is this release",
    "standby: {endpoints: ['http://a:1'], caSecret: ca}": "use https",
    f"{STANDBY}user: copy": "standby.user has no password",
    f"{STANDBY}\nextraEnv: [{{name: ETCD_STANDBY_OF, value: a}}]": "set standby.endpoints instead",
    f"{STANDBY}caSecret: a\nextraVolumes: [{{name: standby-ca}}]": "volume called standby-ca",
    "extraArgs: [--force-new-cluster]": "separate cluster",
    "extraArgs: [--force-new-cluster]\nreplicas: 1\nimage: {tag: 99.0.0}": "separate cluster",
    "extraEnv: [{name: ETCD_FORCE_NEW_CLUSTER, value: 'true'}]": "separate cluster",
    "extraArgs: [--force-bootstrap]": "empty cluster",
    "extraArgs: [--accept-data-loss=yes]": "discard acknowledged writes",
}
# Values with which the pods can run, although they resemble those above.
UNUSUAL = [
    "extraArgs: [--force-new-cluster=false, --name=etcd]\nreplicas: 1",
    "extraArgs: [--log-level=warning, --log-level=warn, --version=false, --]",
    "extraArgs: [--heartbeat-interval=500, --enable-pprof, '$(TIMEOUT)']",
    "extraArgs: ['--discovery-srv=$(EMPTY)', '--feature-gates=,']",
    "extraArgs: [--future]\nimage: {tag: latest}",
    "extraArgs: [--future]\nimage: {tag: 2027.01.03}",
    f"extraArgs: [--future]\nimage: {{tag: {VERSION}-7-gabc}}",
    f"extraArgs: [--future]\nimage: {{digest: '{DIGEST}'}}",
    "extraArgs: [--log-format=future, --max-request-bytes=10Mi]\nimage: {tag: 99.0.0}",
    "extraArgs: ['--listen-client-urls=https://0.0.0.0:2379', --cert-file=/a, --key-file=/b]",
    'extraArgs: ["--listen-metrics-urls=http://[::1]:9090\\nHTTP://[::0]:2381"]',
    "extraArgs: ['--listen-peer-urls=http://127.0.0.1:2380']\nreplicas: 1",
    "extraArgs: ['--listen-peer-urls=http://0.0.0.0:1', '--initial-advertise-peer-urls=$(URL)']",
    "extraArgs: [--data-dir=../coracle, --wal-dir=/var/lib//coracle/wal]",
    "extraArgs: [--enable-pprof, '${FLAG}', '--${OTHER}=1']",
    "extraEnv: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]",
    "extraEnv: [{name: ETCD_NAME, valueFrom: {secretKeyRef: {name: a, key: b, optional: true}}}]",
    "extraEnv: [{name: ETCD_MAX_TXN_OPS, value: ' '}, {name: ETCD_VERSION, value: v3.5.1}]",
    "extraEnv: [{name: ETCD_LOG_LEVEL, value: warning}, {name: ETCD_LOG_LEVEL, value: warn}]",
    "extraVolumes: [{name: data, emptyDir: {}}]",
    f"{EXTRA_VOLUME}mountPath: /tmp/",
    "resources: {requests: {cpu: '+.5', memory: ' 1Gi'}, limits: {cpu: 5e-1, memory: '2E9 '}}",
    "resources: {requests: {cpu: 100000u, memory: 1e9}, limits: {cpu: '1.', memory: 1G}}",
    "backup: {s3: 's3://$(backup.bucket-name)/a'}",
    "backup: {enabled: false, retention: 500ms}",
    "tls: {secret: a}\nextraArgs: [--client-cert-auth=1, --client-crl-file=, --limits-file=/a]",
    "tls: {secret: a}\nextraArgs: ['--listen-client-http-urls=http://127.0.0.1:2382']",
    f"{ENCRYPTED}\nextraArgs: [--backup-encrypt-to=/more-keys]",
    "backup: {s3: 's3://$(ETCD_BACKUP_T)'}\nextraEnv: [{name: ETCD_BACKUP_T, value: a}]",
    "limits: {rules: [{user: a, address: '::1'}, {user: a}, {user: '*'}, {address: '*'}]}",
    "limits: {rules: [{user: '*'}, {certificate: '*.a'}, {certificate: '*'}]}\ntls: {secret: a}",
    "affinity: {podAntiAffinity: {}, comment: a}",
    "standby: {endpoints: ['http://shop-coracle.east.svc:2379', '$(PRIMARY)']}",
    f"{PASSWORD}{STANDBY}passwordSecret: a",
]
# Values with which the pods can run only in some setups, and a part of their warning.
RISKY = {
    "extraArgs: [--config-file, '/a/$(POD).yaml', --log-level=warning]": "--config-file",
    "extraEnv: [{name: ETCD_NAME, value: a}, {name: ETCD_CONFIG_FILE, value: /a}]": "--config-file",
    "extraArgs: ['--force-new-cluster=$(FORCE)']": "--force-new-cluster",
    # A webhook injects the volume, or its mount too.
    "extraVolumeMounts: [{name: a, mountPath: /a}]\nextraArgs: [--wal-dir=/a]": "unknown volume a",
    "extraArgs: [--data-dir=/bitnami/etcd]": "not in a persistent volume",
    "extraArgs: [--wal-dir=/var/lib/coracle/../wal]": "not in a persistent volume",
    "extraArgs: [--data-dir=var/lib/coracle]": "not in a persistent volume",
    "extraArgs: [--data-dir=/tmp/data]": "not in a persistent volume",
    # A post-renderer or a webhook replaces the placeholder.
    "image: {repository: IMAGE}": "not an image reference",
    "image: {repository: 'ko://own.example/coracle'}": "not an image reference",
    "image: {repository: own.example/PROJECT/coracle}": "not an image reference",
    "image: {tag: '${TAG}'}": "not an image reference",
    "backup: {s3: 's3://<path:secret/data/a#bucket>/a'}": "BUCKET/PREFIX",
    "resources: {limits: {memory: '${MEMORY}'}}": "cannot read",
    "resources: {requests: {cpu: $CPU}, limits: {cpu: 1}}": "cannot read",
    "extraArgs: [--max-txn-ops=__OPS__]": "whole number",
    "extraArgs: ['--log-level={{ level }}']": "debug, info, warn",
    "extraEnv: [{name: ETCD_AUTH_TOKEN, value: 'vault:secret/data/a#token'}]": "sign-method",
    # The members have data, which decides their identity.
    "extraArgs: [--name=etcd]": "same for all members",
    "extraArgs: ['--initial-advertise-peer-urls=http://etcd:2380']": "same for all members",
    "extraEnv: [{name: POD, value: a}]": "member's name",
    # The members' certificate is root's.
    f"{STANDBY}passwordSecret: a": "needs root's rights to rejoin",
    # A sidecar forwards the connections.
    "extraArgs: ['--listen-peer-urls=http://127.0.0.1:2380']": "loopback",
    "extraArgs: ['--listen-metrics-urls=http://localhost:9090']": "loopback",
}
# Keys that must not be empty, each with values under which it matters.
DECISIVE = [
    ("tls.clientCertAuth", "tls: {secret: a}"),
    ("tls.clientCertAuth", "tls: {issuer: {name: ca}}"),
    ("tls.secret", ""),
    ("rootPassword.secret", ""),
    ("backup.s3", ""),
    ("backup.claim", ""),
    ("backup.encryptTo", "backup: {claim: backups}"),
    ("tls.issuer", ""),
    ("tls.issuer.name", ""),
    ("backup.startFromBackup", "backup: {s3: 's3://bucket'}"),
    ("service.annotations.internal", "service: {type: LoadBalancer}"),
    ("tls", ""),
    ("tls.enabled", ""),
    ("rootPassword", ""),
    ("rootPassword.key", PASSWORD),
    ("backup", ""),
    ("backup.credentialsSecret", "backup: {s3: 's3://bucket'}"),
    ("standby", ""),
    ("standby.endpoints", ""),
    ("standby.caSecret", STANDBY),
    ("auditLog", ""),
    ("limits.rules", ""),
    ("startFromSnapshot", ""),
    ("admissionPolicy", ""),
    ("networkPolicy.enabled", ""),
    ("networkPolicy.allowFrom", ""),
    ("podSecurityContext.runAsNonRoot", ""),
]
# Values that ask for a protection which would not be in force, and what the error must name.
DEFEATED = {
    "tls: {enabled: true}": "tls.enabled has no effect",
    "tls: {clientCertAuth: true}": "tls.clientCertAuth has no effect",
    "tls: {enabled: false, issuer: {create: true}}": "tls.issuer.create has no effect",
    "tls: {issuer: {create: true, name: other}}": "contradicts",
    "tls: {issuer: {create: true}, secret: shop-coracle-ca}": "overwrite the CA",
    "rootPassword: {key: other}": "rootPassword.key has no effect",
    "rootPassword: {secrte: a}": "secrte",
    f"{BACKUP}identitySecret: age\n  encryptTo: []": "set backup.encryptTo",
    f"{BACKUP}encryptTo: ['']": "encryptTo",
    "standby: {enabled: true}": "standby.enabled has no effect",
    "standby: {caSecret: a}": "standby.caSecret has no effect",
    f"{STANDBY}passwordKey: a": "standby.passwordKey has no effect",
    f"{PASSWORD}{STANDBY}": "rootPassword.secret enables nothing",
    f"{STANDBY}\nextraArgs: ['--standby-of=http://b:1']": "set standby.endpoints instead",
    "extraArgs: [--standby-trusted-ca-file=/a]": "no effect without --standby-of",
    "podSecurityContext: {runAsNonroot: true}": "runAsNonroot",
    "networkPolicy: {enabled: false, allowFrom: []}": "allowFrom has no effect",
    "networkPolicy: {allowFrom: [{podSelector: {matchLabel: {a: b}}}]}": "matchLabel",
    "networkPolicy: {extraPorts: [2380]}": "open the peer port",
    f"{TLS}extraArgs: [--client-cert-auth=false]": "set tls.clientCertAuth instead",
    f"{TLS}extraArgs: [--peer-trusted-ca-file, '']": "overrides an earlier --peer-trusted",
    f"{TLS}extraArgs: ['--listen-client-http-urls=http://0.0.0.0:80']": "bypasses TLS",
    f"{TLS}extraArgs: [--config-file=/a]": "would override --cert-file",
    f"{PASSWORD}extraArgs: [--root-password-file=/a]": "set rootPassword.secret instead",
    f"{PASSWORD}extraVolumeMounts: [{{name: data, mountPath: /etc/coracle/root/password}}]": "hide",
    f"{ENCRYPTED}\nextraArgs: [--backup-to=/tmp]\nimage: {{tag: 99.0.0}}": "set backup.s3",
    "extraArgs: [--backup-encrypt-to=/keys]": "no effect without --backup-to",
    "extraArgs: [--client-cert-auth]": "no effect without --trusted-ca-file",
    "extraArgs: [--peer-client-cert-auth, --peer-trusted-ca-file=/a]": "bypasses TLS",
    "extraArgs: [--cert-file=/a, --key-file=/b]": "no https URL",
    "extraArgs: [--peer-client-cert-file=/a, --peer-client-key-file=/b]": "no https URL",
    "extraArgs: [--tls-min-version=TLS1.3]": "tls-min-version has no effect",
    "extraEnv: [{name: ETCD_TLS_MAX_VERSION, value: TLS1.2}]": "tls-max-version has no effect",
    "extraArgs: [--cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]": "suites has no effect",
    "extraEnv: [{name: ETCD_BACKUP_ENCRYPT_TO, value: ''}]": "ENCRYPT_TO in extraEnv is empty",
    "extraEnv: [{name: ETCD_ROOT_PASSWORD, value: a}]": "write ETCD_ROOT_PASSWORD_FILE",
    "extraEnv: [{name: ETCD_ADUIT_LOG, value: stdout}]": "write ETCD_AUDIT_LOG",
    "extraEnv: [{name: ETCD_CLIENT_CERT_AUTH, value: 1}, {name: ETCD_CLIENT_CERT_AUTH}]": "earlier",
    "extraEnv: [{name: ETCD_AUDIT_LOG, valueFrom: {secretKeyRef: {optional: true}}}]": "optional",
}


class AloneTest(unittest.TestCase):
    prefix = ""

    def render(self, values: str, *flags: str) -> str:
        return run("helm", "template", "shop", CHART, "--values=-", *flags, input=values)

    def test_spellings(self):
        for values, expected in SPELLINGS.items():
            with self.subTest(values):
                self.assertIn(expected, self.render(values))

    def test_empty_values(self):
        plain = self.render("")
        for values in DEFAULTS:
            with self.subTest(values):
                self.assertEqual(self.render(values), plain)

    def test_unclear_values_are_refused(self):
        for values, reason in REFUSED.items():
            with self.subTest(values), self.assertRaisesRegex(Failed, reason):
                self.render(values)

    def test_values_that_would_stop_the_pods_are_refused(self):
        for values, reason in FATAL.items():
            with self.subTest(values), self.assertRaisesRegex(Failed, reason):
                self.render(values)

    def test_an_empty_value_does_not_decide_security_or_recovery(self):
        for key, values in DECISIVE:
            with self.subTest(key), self.assertRaisesRegex(Failed, f"{key}\\S* is empty"):
                self.render(values, f"--set={self.prefix}{key}=null")

    def test_a_blank_in_a_values_file_is_refused(self):
        for section, key in {"tls": "secret", "rootPassword": "secret", "backup": "s3"}.items():
            with self.subTest(section), self.assertRaisesRegex(Failed, f"{section}.{key}"):
                self.render(f"{section}: {{{key}: }}")

    def test_an_empty_section_is_refused(self):
        for section in ["tls", "rootPassword", "backup"]:
            with self.subTest(section), self.assertRaisesRegex(Failed, f"{section} is empty"):
                self.render(f"{section}: {{}}")
        with self.assertRaisesRegex(Failed, "tls.issuer.name is empty"):
            self.render("tls: {issuer: {}}")
        self.assertEqual(self.render("tls: {secret: a, issuer: {}}"), self.render(TLS))

    def test_only_an_own_anti_affinity_replaces_the_rule_that_spreads_members(self):
        spreading = "topologyKey: kubernetes.io/hostname"
        text = self.render(NODE_POOL)
        self.assertIn("key: pool", text)
        self.assertIn(spreading, text)
        zones = "{requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}"
        for own in ["{}", zones]:
            text = self.render(f"{NODE_POOL}  podAntiAffinity: {own}")
            self.assertEqual(text.count("podAntiAffinity:"), 1)
            self.assertNotIn(spreading, text)

    def test_an_issuer_only_adds_a_certificate_with_the_manuals_names(self):
        text = self.render("fullnameOverride: coracle\ntls: {issuer: {name: ca}}")
        others, certificate = re.split(r"---\n# Source: \S+/certificate.yaml", text)
        own = self.render("fullnameOverride: coracle\ntls: {secret: coracle-tls}")
        self.assertEqual(others.strip(), own)
        recipe = blocks("chart.md", "Install with TLS and a password")[0]
        names = re.findall(r"(?m)^    - '?([^'\n]+)", certificate)
        listed = shell(re.search("(?m)^names=.*", recipe)[0] + '; echo "$names"')
        self.assertEqual(names, re.findall(r"DNS:([^,]+)", listed))
        self.assertLessEqual(set(SERVICE_NAMES), set(names))

    def test_the_audit_log_goes_to_standard_output(self):
        self.assertIn("--audit-log=stdout", str(self.render("auditLog: true")))
        self.assertEqual(self.render("auditLog: 'false'"), self.render(""))

    def test_the_ids_are_left_to_openshift(self):
        def ids(*arguments: str) -> set[str]:
            text = self.render(*arguments)
            return {name for name in IDS if f"{name}:" in text}

        adapt = "global: {compatibility: {openshift: {adaptSecurityContext: %s}}}"
        self.assertEqual(ids(""), IDS)
        self.assertEqual(ids("", OPENSHIFT), set())
        self.assertEqual(ids("podSecurityContext: {fsGroup: 1000650000}", OPENSHIFT), {"fsGroup"})
        self.assertEqual(ids(adapt % "disabled", OPENSHIFT), IDS)
        self.assertEqual(ids(adapt % "force"), set())
        self.assertEqual(ids("podSecurityContext: {enabled: false}"), set())
        # Helm 4.2 does not pass nulls on from a parent's values.yaml, but from the command line.
        nulls = [f"--set={self.prefix}podSecurityContext.{name}=null" for name in IDS]
        self.assertEqual(ids("", *nulls), set())


class DependencyTest(AloneTest):
    prefix = "coracle."

    def setUp(self):
        self.parent = new_folder()
        (self.parent / "charts").mkdir()
        shutil.copy(CHART, self.parent / "charts")
        chart = {"apiVersion": "v2", "name": "parent", "version": "1.0.0"}
        chart["dependencies"] = [{"name": "coracle", "version": VERSION}]
        (self.parent / "Chart.yaml").write_text(json.dumps(chart))

    def render(self, values: str, *flags: str) -> str:
        lines = values.splitlines()
        shared = [line for line in lines if line.startswith("global:")]
        own = [f"  {line}" for line in lines if line not in shared]
        text = "\n".join([*shared, "coracle:", "  enabled: true", *own])
        (self.parent / "values.yaml").write_text(text)
        return run("helm", "template", "shop", self.parent, *flags)


class ProtectionsTest(unittest.TestCase):
    render = AloneTest.render

    def test_an_unset_variable_does_not_decide_security_or_recovery(self):
        for key, values in DECISIVE:
            # The schema's errors have slashes in their paths, which the key's dots match.
            with self.subTest(key), self.assertRaisesRegex(Failed, key):
                self.render(values, f"--set={key}=")

    def test_a_protection_that_would_not_be_in_force_is_refused(self):
        for values, reason in DEFEATED.items():
            with self.subTest(values), self.assertRaisesRegex(Failed, reason):
                self.render(values)

    def test_the_network_policy_admits_only_members_to_the_peer_port(self):
        def rules(values: str) -> str:
            text = self.render(values, "--show-only=templates/network-policy.yaml")
            return " ".join(re.sub("#.*", "", text.split("ingress:")[1]).split())

        def ports(*more: int) -> str:
            return " ".join(
                f"- {{ port: {it}, protocol: TCP }}" for it in [2379, 2381, 2390, *more]
            )

        members = '- from: - podSelector: matchLabels: { app: "shop-coracle" }'
        self.assertEqual(rules(""), f"{members} - ports: {ports()}")
        self.assertEqual(rules("networkPolicy: {allowFrom: []}"), members)
        values = """networkPolicy: {allowFrom: [{podSelector: {}}], extraPorts: [9090]}
extraArgs: ['--listen-client-http-urls=http://0.0.0.0:2382,http://127.0.0.1:2383']"""
        expected = f"{members} - ports: {ports(2382, 9090)} from: - podSelector: {{}}"
        self.assertEqual(rules(values), expected)
        self.assertNotIn("NetworkPolicy", self.render("networkPolicy: {enabled: 'false'}"))


class FlagsTest(unittest.TestCase):
    def test_the_chart_knows_the_flags_of_the_server(self):
        packed = run("tar", "-xOf", CHART, "coracle/flags.yaml")
        self.assertEqual(packed.strip(), (REPOSITORY / FLAG_LIST).read_text().strip())
        page = (REPOSITORY / "docs/flags.md").read_text()
        documented = set(re.findall(r"(?m)^\| `--([a-z][-\w]*)`", page))
        self.assertIn("self-healing", documented)
        self.assertEqual(documented - set(re.findall(r"(?m)^([-\w]+):", packed)), set())


class NotesTest(unittest.TestCase):
    def notes(self, values: str) -> str:
        return run("helm", "install", "a", CHART, "--dry-run=client", "-f-", input=values)

    def warnings(self, values: str) -> list[str]:
        return re.findall(r"(?m)^Warning: (.*)", self.notes(values))

    def test_the_notes_say_what_is_open(self):
        openings = ["write all keys", "unencrypted", "gives all data", "does not restrict"]
        cases = {
            "networkPolicy: {enabled: false}": openings,
            PASSWORD: ["unencrypted"],
            TLS: ["write all keys"],
            TLS + PASSWORD: [],
        }
        for values, expected in cases.items():
            with self.subTest(values):
                notes = self.notes(values)
                self.assertEqual([it for it in openings if it in notes], expected)

    def test_risky_values_get_one_warning(self):
        for values, expected in RISKY.items():
            with self.subTest(values):
                (warning,) = self.warnings(values)
                self.assertIn(expected, warning)

    def test_other_values_get_none(self):
        for values in ["", *UNUSUAL]:
            with self.subTest(values):
                self.assertEqual(self.warnings(values), [])
