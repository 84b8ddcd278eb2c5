# A three-node cluster for Kubernetes 1.28 or newer, without authentication. See docs/guides/kubernetes.md.
# Set `image` in both places, and the storage size, then:
#     kubectl apply -f packaging/kubernetes.yaml
#
# Clients in the Kubernetes cluster use jangbu.NAMESPACE:9092.
# Generated from packaging/helm by scripts/manifests.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
spec:
  # Every Raft group needs two of its three replicas.
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: jangbu}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: jangbu-operator
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: jangbu-operator
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [jangbu], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: jangbu-operator
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: jangbu-operator}
subjects:
  - {kind: ServiceAccount, name: jangbu-operator}
---
apiVersion: v1
kind: Service
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
spec:
  selector: {app.kubernetes.io/name: jangbu}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka, appProtocol: tcp}
    - {name: http, port: 9600, targetPort: http, appProtocol: http}
---
apiVersion: v1
kind: Service
metadata:
  name: jangbu-join
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
spec:
  # New brokers join through any ready one. A cluster IP could hide their address from the network policy.
  clusterIP: None
  selector: {app.kubernetes.io/name: jangbu}
  ports:
    - {name: peer, port: 9093, targetPort: peer, appProtocol: tcp}
---
apiVersion: v1
kind: Service
metadata:
  name: jangbu-nodes
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
spec:
  clusterIP: None
  # A node becomes ready only after it has reached its peers by these names.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: jangbu}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka, appProtocol: tcp}
    - {name: peer, port: 9093, targetPort: peer, appProtocol: tcp}
    - {name: http, port: 9600, targetPort: http, appProtocol: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: jangbu-operator
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
spec:
  # The brokers serve without it.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: jangbu-operator}
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: jangbu
        app.kubernetes.io/name: jangbu-operator
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: jangbu-operator
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: jangbu:0.6.0
          command:
            - bash
            - -euc
            - exec jangbu kubernetes operate
          env:
            - {name: JANGBU_STATEFUL_SET, value: jangbu}
            - {name: JANGBU_CLUSTERS, value: /tmp/clusters.toml}
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 10m
              memory: 64Mi
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {medium: Memory}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
  annotations:
    jangbu.io/settings: '{"ignoredChecks":[],"restores":false}'
spec:
  serviceName: jangbu-nodes
  replicas: 3
  # The first pod cannot become ready until the others run.
  podManagementPolicy: Parallel
  # Kubernetes would restart a pod while another is down. The operator evicts them instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  # Time for leadership to return to a restarted node before the next one stops.
  minReadySeconds: 15
  selector:
    matchLabels: {app.kubernetes.io/name: jangbu}
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: jangbu
        app.kubernetes.io/name: jangbu
    spec:
      serviceAccountName: jangbu
      automountServiceAccountToken: false
      # A node transfers leadership and shuts down within 10 s.
      terminationGracePeriodSeconds: 20
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Ignores machines that cannot take a pod, such as the control plane.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app.kubernetes.io/name: jangbu}
      containers:
        - name: jangbu
          image: jangbu:0.6.0
          # The first three pods form the cluster. The others join it and get new ids, because a removed id is never reused.
          command:
            - bash
            - -ec
            - |
              if ((POD_INDEX <= 2)); then
                set -- "$@" "--node=$POD_INDEX" "--cluster=$FOUNDERS"
              else
                set -- "$@" "--join=jangbu-join.$NAMESPACE.svc:9093" "--peer-advertise=$POD.$DOMAIN:9093"
              fi
              # An empty host means IPv4 and IPv6. Earlier releases need an address.
              if [[ $(jangbu --version) == "jangbu 0."[0-4].* ]]; then
                set -- "${@/=:9/=0.0.0.0:9}"
                set -- "${@/\/:9//0.0.0.0:9}"
              fi
              exec jangbu "$@"
            - jangbu
          args:
            - serve
            - --peer-listen=:9093
            - --listen=PLAINTEXT://:9092
            - --advertise=PLAINTEXT://$(POD).$(DOMAIN):9092
            - --http=:9600
            - --log=json
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: jangbu-nodes.$(NAMESPACE).svc
            - name: FOUNDERS
              value: 0@jangbu-0.$(DOMAIN):9093,1@jangbu-1.$(DOMAIN):9093,2@jangbu-2.$(DOMAIN):9093
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peer, containerPort: 9093}
            - {name: http, containerPort: 9600}
          # Liveness must not depend on peers: restarting a node does not restore a quorum.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTP}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Passes once the replicas have caught up, which holds back evictions until then.
          readinessProbe:
            httpGet: {path: /readyz/replicas, port: http, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 2Gi
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/jangbu}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
