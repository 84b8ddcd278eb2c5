# A three-node cluster for Kubernetes 1.28 or newer, without authentication. See docs/guides/deploy.md.
# Set `image` and the storage size, then:
#     kubectl apply -f packaging/kubernetes.yaml
#
# Clients in the Kubernetes cluster use jangbu.NAMESPACE:9092.
apiVersion: v1
kind: Service
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu}
spec:
  selector: {app.kubernetes.io/name: jangbu}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: http, port: 9600, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: jangbu-nodes
  labels: {app.kubernetes.io/name: jangbu}
spec:
  clusterIP: None
  # A node becomes ready only after it has reached its peers by these names.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: jangbu}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: peer, port: 9093, targetPort: peer}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu}
spec:
  # Every Raft group needs two of its three replicas.
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: jangbu}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu}
spec:
  serviceName: jangbu-nodes
  # Must match --cluster.
  replicas: 3
  # The first pod cannot become ready until the others run.
  podManagementPolicy: Parallel
  # Time for leadership to return to a restarted node before a rolling update stops the next one.
  minReadySeconds: 15
  selector:
    matchLabels: {app.kubernetes.io/name: jangbu}
  template:
    metadata:
      labels: {app.kubernetes.io/name: jangbu}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A node transfers leadership and shuts down within 10 s.
      terminationGracePeriodSeconds: 20
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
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
          image: jangbu:0.4.0
          args:
            - serve
            - --node=$(POD_INDEX)
            - --cluster=0@jangbu-0.$(DOMAIN):9093,1@jangbu-1.$(DOMAIN):9093,2@jangbu-2.$(DOMAIN):9093
            - --peer-listen=0.0.0.0:9093
            - --advertise=jangbu-$(POD_INDEX).$(DOMAIN):9092
            - --log=json
          env:
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: jangbu-nodes.$(NAMESPACE).svc
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peer, containerPort: 9093}
            - {name: http, containerPort: 9600}
          # Liveness must not depend on peers: restarting a node does not restore a quorum.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Passes once the replicas have caught up, which holds back rolling updates and evictions until then.
          readinessProbe:
            httpGet: {path: /readyz/replicas, port: http}
            periodSeconds: 5
            timeoutSeconds: 3
          # The default memory budget follows the limit.
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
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
