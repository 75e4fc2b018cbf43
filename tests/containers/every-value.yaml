# Sets what the manual's example leaves out, so that the API server sees every line of the templates.
replicas: 5
image: { tag: "1", pullSecrets: [registry] }
storage: { size: 20Gi, className: fast }
tls:
  secret: tls
  clientCertAuth: false
  issuer: { create: true }
  dnsNames: [etcd.example]
  ipAddresses: [192.0.2.1]
service: { type: LoadBalancer, annotations: { example.com/internal: true } }
rootPassword: { secret: root, key: other }
backup:
  retention: 0
  compress: true
  encryptTo:
    - age1yudcqka49klralwygfhl93glsktzwtm57u4hzt5l79am0mjked5q4d7p87
    - age17p3h2r34dp3nrjse2q9j2qwjmmjyut83uuv275da2ke2wffpwgqsr64u8h
  identitySecret: age
standby:
  endpoints: ["https://192.0.2.1:2379"]
  caSecret: primary-ca
  certificateSecret: primary-client
  passwordSecret: primary-password
  passwordKey: other
  user: standby
console: { write: true }
prometheus: { labels: { release: monitoring } }
admissionPolicy: true
networkPolicy:
  allowFrom: [{ namespaceSelector: { matchLabels: { team: shop } } }, { ipBlock: { cidr: 192.0.2.0/24 } }]
  extraPorts: [9090]
extraArgs: [--log-level=debug]
extraEnv: [{ name: TZ, value: Europe/Berlin }]
extraVolumes: [{ name: extra, emptyDir: {} }]
extraVolumeMounts: [{ name: extra, mountPath: /extra }]
podAnnotations: { note: "a: b" }
podLabels: { team: storage, app: must-not-replace-the-selector }
serviceAccount: { create: true, name: backups, annotations: { example.com/role: 1 } }
priorityClassName: system-cluster-critical
nodeSelector: { disk: ssd }
tolerations: [{ operator: Exists }]
topologySpreadConstraints: [{ maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway }]
affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: zone }] } }
