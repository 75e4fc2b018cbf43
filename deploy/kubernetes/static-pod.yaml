# The store of a control plane as a static pod, in the form that kubeadm writes to
# /etc/kubernetes/manifests/etcd.yaml. In an existing manifest, change only the image: the command,
# certificates, probes and the data directory stay the same. Coracle takes over the data once a
# majority of the members runs it. Tell kubeadm about the image too (docs/kubernetes.md).
# Before you change the image back, run `coracle utl to-etcd`.
apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
  labels:
    component: etcd
    tier: control-plane
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  containers:
    - name: etcd
      # `kubeadm upgrade` reads the tag as a version of etcd, and calls the image `etcd`.
      image: REGISTRY/etcd:3.7.0_coracle.RELEASE
      imagePullPolicy: IfNotPresent
      command:
        - etcd
        - --advertise-client-urls=https://NODE_ADDRESS:2379
        - --cert-file=/etc/kubernetes/pki/etcd/server.crt
        - --client-cert-auth=true
        - --data-dir=/var/lib/etcd
        - --feature-gates=InitialCorruptCheck=true
        - --initial-advertise-peer-urls=https://NODE_ADDRESS:2380
        - --initial-cluster=NODE_NAME=https://NODE_ADDRESS:2380
        - --key-file=/etc/kubernetes/pki/etcd/server.key
        - --listen-client-urls=https://127.0.0.1:2379,https://NODE_ADDRESS:2379
        - --listen-metrics-urls=http://127.0.0.1:2381
        - --listen-peer-urls=https://NODE_ADDRESS:2380
        - --name=NODE_NAME
        - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
        - --peer-client-cert-auth=true
        - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
        - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --snapshot-count=10000
        - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --watch-progress-notify-interval=5s
      livenessProbe:
        httpGet: { host: 127.0.0.1, path: /livez, port: 2381, scheme: HTTP }
        initialDelaySeconds: 10
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 8
      readinessProbe:
        httpGet: { host: 127.0.0.1, path: /readyz, port: 2381, scheme: HTTP }
        periodSeconds: 1
        timeoutSeconds: 15
        failureThreshold: 3
      startupProbe:
        httpGet: { host: 127.0.0.1, path: /readyz, port: 2381, scheme: HTTP }
        initialDelaySeconds: 10
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 24
      resources:
        requests: { cpu: 100m, memory: 100Mi }
      volumeMounts:
        - { name: data, mountPath: /var/lib/etcd }
        - { name: certificates, mountPath: /etc/kubernetes/pki/etcd, readOnly: true }
  volumes:
    - name: data
      hostPath: { path: /var/lib/etcd, type: DirectoryOrCreate }
    - name: certificates
      hostPath: { path: /etc/kubernetes/pki/etcd, type: DirectoryOrCreate }
