# A cluster in three zones with TLS, SASL and ACLs, for Kubernetes 1.35 or newer.
# docs/guides/kubernetes.md creates its three secrets. Set `image` in both places, and the storage size, then:
#     kubectl apply -f packaging/kubernetes.yaml
#
# Do not apply it to a cluster without authentication, whose pods are numbered from 0; CHANGELOG.md has the upgrade step.
#
# The certificates name the pods, so clients list jangbu-1.jangbu-nodes.NAMESPACE.svc:9092 and the other two.
# Generated from packaging/helm by scripts/manifests.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu, app.kubernetes.io/instance: "jangbu"}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: jangbu}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9092}, {port: 9600}]
    - ports: [{port: 9093}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: jangbu}
---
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
  - {apiGroups: [""], resources: [secrets], resourceNames: ["jangbu-node-1"], verbs: [get]}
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
    - {name: http, port: 9600, targetPort: http, appProtocol: https}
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
    - {name: http, port: 9600, targetPort: http, appProtocol: https}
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
    jangbu.io/settings: '{"ignoredChecks":[],"login":{"caKey":"ca.pem","caSecret":"jangbu-node-1","secret":"jangbu-node-1"},"passwords":{},"restores":false}'
spec:
  serviceName: jangbu-nodes
  replicas: 3
  ordinals: {start: 1}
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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/name: jangbu
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          # With fewer zones, one of them would hold a majority.
          minDomains: 3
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
              if ((POD_INDEX <= 3)); then
                set -- "$@" "--node=$POD_INDEX" "--cluster=$FOUNDERS"
              else
                set -- "$@" "--join=jangbu-join.$NAMESPACE.svc:9093" "--peer-advertise=$POD.$DOMAIN:9093"
              fi
              if [ -z "$ZONE" ]; then
                echo "the pod has no zone, and so no rack: placement=zones needs Kubernetes 1.35 or newer; set placement=hosts" >&2
                # A broker that has run without a rack continues.
                [ -e "$JANGBU_DATA/store" ]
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
            - --listen=SASL_SSL://:9092
            - --advertise=SASL_SSL://$(POD).$(DOMAIN):9092
            - --http=:9600
            - --log=json
            - --rack=$(ZONE)
            - --tls-cert=/run/jangbu/$(POD).crt
            - --tls-key=/run/jangbu-key/tls.key
            - --tls-issuer-ca=/run/jangbu/ca.crt
            - --http-tls
            - --peer-secret-file=/run/jangbu/peer.secret
            - --bootstrap-user-file=/run/jangbu/bootstrap-user
            - --authorize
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
              value: 1@jangbu-1.$(DOMAIN):9093,2@jangbu-2.$(DOMAIN):9093,3@jangbu-3.$(DOMAIN):9093
            # From release 1.35 on, Kubernetes copies this label from the pod's machine.
            - name: ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peer, containerPort: 9093}
            - {name: http, containerPort: 9600}
          # Liveness must not depend on peers: restarting a node does not restore a quorum.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Passes once the replicas have caught up, which holds back evictions until then.
          readinessProbe:
            httpGet: {path: /readyz/replicas, port: http, scheme: HTTPS}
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
            - {name: security, mountPath: /run/jangbu, readOnly: true}
            # A template cannot select a secret by pod, but it can select one file. That file gets no updates, so renewals keep the key.
            - {name: keys, mountPath: /run/jangbu-key/tls.key, subPathExpr: $(POD).key, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: security
          projected:
            # Mode 0440.
            defaultMode: 288
            sources:
              - secret:
                  name: jangbu-node-1
                  items:
                    - {key: peer.secret, path: peer.secret}
                    - {key: bootstrap-user, path: bootstrap-user}
              - secret: {name: jangbu-node-1, items: [{key: ca.pem, path: ca.crt}]}
              - secret: {name: jangbu-node-1, items: [{key: tls.pem, path: jangbu-1.crt}]}
              - secret: {name: jangbu-node-2, items: [{key: tls.pem, path: jangbu-2.crt}]}
              - secret: {name: jangbu-node-3, items: [{key: tls.pem, path: jangbu-3.crt}]}
        - name: keys
          projected:
            defaultMode: 288
            sources:
              - secret: {name: jangbu-node-1, items: [{key: tls.key, path: jangbu-1.key}]}
              - secret: {name: jangbu-node-2, items: [{key: tls.key, path: jangbu-2.key}]}
              - secret: {name: jangbu-node-3, items: [{key: tls.key, path: jangbu-3.key}]}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
