# Three nodes in Kubernetes, with all security on: tokens and TLS for players, certificates between nodes.
#
#   sh deploy/kubernetes/secrets.sh | kubectl apply -f -     keys and certificates, see there
#   kubectl apply -f deploy/kubernetes/gamed.yaml
#   kubectl port-forward gamed-0 7303                        the console: http://127.0.0.1:7303
#
# backup.yaml takes a backup every night, and restore.yaml brings one back.
#
# More nodes: kubectl scale statefulset gamed --replicas=5. All share one certificate. An upgrade is a changed image: Kubernetes
# replaces one pod after the other, and each moves its players away before it ends.
#
# To renew the certificates, without a restart:
#
#   gamed certs renew deploy/kubernetes/secrets && sh deploy/kubernetes/secrets.sh | kubectl apply -f -
#
# Fewer nodes, one at a time from the highest number. A pod that only ends stays a member, and the cluster waits for it:
#
#   gamed node decommission gamed-4 && kubectl scale statefulset gamed --replicas=4 && kubectl delete pvc data-gamed-4
apiVersion: v1
kind: Service
metadata:
  name: gamed-nodes
  labels: {app: gamed}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready: none becomes ready alone.
  publishNotReadyAddresses: true
  selector: {app: gamed}
  ports:
    - {name: mesh, port: 7301}
    - {name: gossip, port: 7302}
    - {name: gossip-udp, port: 7302, protocol: UDP}
    - {name: admin, port: 7303}
---
apiVersion: v1
kind: Service
metadata:
  name: gamed-players
  labels: {app: gamed}
spec:
  type: LoadBalancer
  # Keeps the players' own addresses, which the limits for each address need. With "Cluster" all players seem to come from a few.
  externalTrafficPolicy: Local
  selector: {app: gamed}
  ports:
    - {name: players, port: 7300}
---
# For the backup job and other tools inside Kubernetes. Unlike gamed-nodes, it leads only to nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: gamed-admin
  labels: {app: gamed}
spec:
  selector: {app: gamed}
  ports:
    - {name: admin, port: 7303}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gamed
spec:
  # One node at a time: the next one may go when the last one is ready, and so a copy of all its partitions again.
  maxUnavailable: 1
  selector:
    matchLabels: {app: gamed}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gamed
  labels: {app: gamed}
spec:
  serviceName: gamed-nodes
  replicas: 3
  podManagementPolicy: Parallel
  # A pod that has restarted is ready when it is a copy again. It counts only after it was ready for so long, so a version that crashes
  # soon stops the upgrade.
  minReadySeconds: 15
  selector:
    matchLabels: {app: gamed}
  template:
    metadata:
      labels: {app: gamed}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7303"}
    spec:
      # For preStop, and then SIGTERM, which moves the players first (GAMED_DRAIN_TIMEOUT).
      terminationGracePeriodSeconds: 90
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: gamed}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: gamed}
      containers:
        - name: gamed
          image: gamed:dev
          env:
            - name: GAMED_NODE
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: GAMED_ADVERTISE
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Kubernetes 1.35 copies this label from the machine to the pod. Without the label, the node has no zone.
            - name: GAMED_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: GAMED_CLUSTER, value: kubernetes}
            - {name: GAMED_JOIN, value: "dns+gamed-nodes:7302"}
            # The first cluster is founded when so many nodes have met. Later nodes join it. Keep it above half of the replicas.
            - {name: GAMED_EXPECT, value: "3"}
            - {name: GAMED_LISTEN, value: "0.0.0.0:7300"}
            # The address to which apps reconnect: the name of the load balancer.
            - {name: GAMED_ADVERTISE_PLAYERS, value: "play.example.com:7300"}
            - {name: GAMED_MESH, value: "0.0.0.0:7301"}
            - {name: GAMED_GOSSIP, value: "0.0.0.0:7302"}
            - {name: GAMED_ADMIN, value: "0.0.0.0:7303"}
            - {name: GAMED_DATA_DIR, value: /data}
            - {name: GAMED_DRAIN_TIMEOUT, value: 75s}
            - {name: GAMED_LOG_FORMAT, value: json}
            # Serve only what you need. With an image of your own, name its games.
            - {name: GAMED_GAMES, value: "trivia,bank"}
            - {name: GAMED_AUTH, value: jwt}
            - {name: GAMED_AUTH_KEY_FILE, value: /run/gamed/check.json}
            - {name: GAMED_TLS_CERT, value: /run/gamed/players.pem}
            - {name: GAMED_TLS_KEY, value: /run/gamed/players.key}
            - {name: GAMED_GOSSIP_KEY_FILE, value: /run/gamed/gossip.key}
            - {name: GAMED_MESH_CA, value: /run/gamed/ca.pem}
            - {name: GAMED_MESH_CERT, value: /run/gamed/nodes.pem}
            - {name: GAMED_MESH_KEY, value: /run/gamed/nodes.key}
            - {name: GAMED_ADMIN_TOKEN_FILE, value: /run/gamed/admin.tokens}
          ports:
            - {name: players, containerPort: 7300}
            - {name: mesh, containerPort: 7301}
            - {name: gossip, containerPort: 7302}
            - {name: gossip-udp, containerPort: 7302, protocol: UDP}
            - {name: admin, containerPort: 7303}
          # The load balancer needs some seconds to notice that the pod goes. Until then it still sends players here. Needs Kubernetes 1.30.
          # If yours needs longer, raise this and terminationGracePeriodSeconds by the same amount.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 1
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: "1", memory: 1Gi}
            # No limit of CPU: a node that is throttled looks dead to the others.
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: secrets, mountPath: /run/gamed, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        - name: secrets
          secret: {secretName: gamed, defaultMode: 288}
  # Accounts and rooms survive the end of all pods. They stay when the stateful set is deleted.
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
