# A cluster in three zones with TLS, SASL and ACLs, for Kubernetes 1.35 or newer.
# docs/guides/deploy.md creates its three secrets. Set `image` and the storage size, then:
#     kubectl apply -f packaging/kubernetes-secure.yaml
#
# The certificates name the pods, so clients list jangbu-1.jangbu-nodes.NAMESPACE.svc:9092 and the other two.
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
    - {name: http, port: 9600, targetPort: http}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: jangbu
  labels: {app.kubernetes.io/name: jangbu}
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
  # `jangbu init` numbers the nodes from 1.
  ordinals: {start: 1}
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
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          # With fewer zones, one of them would hold a majority.
          minDomains: 3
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
            - --cluster=1@jangbu-1.$(DOMAIN):9093,2@jangbu-2.$(DOMAIN):9093,3@jangbu-3.$(DOMAIN):9093
            - --peer-listen=0.0.0.0:9093
            - --peer-secret-file=$(SECRETS)/peer.secret
            - --rack=$(ZONE)
            - --listen=SASL_SSL://0.0.0.0:9092
            - --advertise=SASL_SSL://jangbu-$(POD_INDEX).$(DOMAIN):9092
            - --tls-cert=$(SECRETS)/tls.pem
            - --tls-key=$(SECRETS)/tls.key
            - --tls-issuer-ca=$(SECRETS)/ca.pem
            - --http-tls
            - --bootstrap-user-file=$(SECRETS)/bootstrap-user
            - --authorize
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
            # Kubernetes copies this label from the pod's machine.
            - name: ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - name: SECRETS
              value: /run/jangbu/node-$(POD_INDEX)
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
          # Passes once the replicas have caught up, which holds back rolling updates and evictions until then.
          readinessProbe:
            httpGet: {path: /readyz/replicas, port: http, scheme: HTTPS}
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
            # A template cannot select a secret by pod, and a subPath would not receive renewed certificates.
            - {name: node-1, mountPath: /run/jangbu/node-1, readOnly: true}
            - {name: node-2, mountPath: /run/jangbu/node-2, readOnly: true}
            - {name: node-3, mountPath: /run/jangbu/node-3, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        # 288 is mode 0440.
        - {name: node-1, secret: {secretName: jangbu-node-1, defaultMode: 288}}
        - {name: node-2, secret: {secretName: jangbu-node-2, defaultMode: 288}}
        - {name: node-3, secret: {secretName: jangbu-node-3, defaultMode: 288}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
