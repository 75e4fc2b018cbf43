# Three members for applications in a Kubernetes cluster. Each has a volume and a stable name, there
# is a service for clients, and maintenance stops only one member at a time. A member that loses
# its volume fetches the data from the others. Do not change `replicas` here.
# The Helm chart adds growth, TLS, a password and backups, and can take these members over.
#
#     kubectl apply -f stateful-set.yaml
#     kubectl exec coracle-0 -- etcdctl endpoint status --cluster -w table
apiVersion: v1
kind: Service
metadata:
  name: coracle-peers
spec:
  clusterIP: None
  # Members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: coracle }
  # A mesh must pass the bytes on: clients speak gRPC and HTTP/1.1, and members neither.
  ports:
    - { name: client, port: 2379, appProtocol: tcp }
    - { name: peer, port: 2380, appProtocol: tcp }
---
apiVersion: v1
kind: Service
metadata:
  name: coracle
spec:
  selector: { app: coracle }
  ports:
    - { name: client, port: 2379, appProtocol: tcp }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: coracle
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: coracle } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coracle
spec:
  serviceName: coracle-peers
  replicas: 3
  # For the first start, all members must run at the same time.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: coracle } }
  template:
    metadata:
      labels: { app: coracle }
    spec:
      terminationGracePeriodSeconds: 30
      # The member does not run as root; the volume belongs to its group.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      # Members run on different machines if possible, so that the failure of one machine stops only
      # one member.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: coracle } }
      containers:
        - name: coracle
          # Load this image on each node, or push it to your registry and put that before its name.
          image: coracle:RELEASE
          imagePullPolicy: IfNotPresent
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/var/lib/coracle
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD).coracle-peers:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(POD).coracle-peers:2380
            - --initial-cluster=coracle-0=http://coracle-0.coracle-peers:2380,coracle-1=http://coracle-1.coracle-peers:2380,coracle-2=http://coracle-2.coracle-peers:2380
            - --initial-cluster-token=coracle.$(NAMESPACE)
            - --join=http://coracle-0.coracle-peers:2379,http://coracle-1.coracle-peers:2379,http://coracle-2.coracle-peers:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --auto-compaction-mode=space
            - --auto-compaction-retention=5m
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # A member that exceeds a memory limit is killed, so the limit must be higher than the size
          # that the store may reach.
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          # While a member joins or repairs itself, only this port answers /livez.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            failureThreshold: 8
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
          volumeMounts:
            - { name: data, mountPath: /var/lib/coracle }
            # `etcdutl hashkv` needs temporary files.
            - { name: scratch, mountPath: /tmp }
      volumes:
        - { name: scratch, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 8Gi } }
