{{- $name := include "jangbu.name" . }}
{{- $ordinals := include "jangbu.ordinals" . | fromJsonArray }}
{{- $isSecure := .Values.security.enabled }}
{{- $isInit := eq .Values.security.certificates "init" }}
{{- $secrets := include "jangbu.secrets" . | fromJson }}
{{- $protocol := ternary "SASL_SSL" "PLAINTEXT" $isSecure }}
{{- $scheme := ternary "HTTPS" "HTTP" $isSecure }}
{{- $setsPassword := and $isSecure (not $isInit) .Values.restore.from }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{ include "jangbu.labels" . }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- if or .Values.config $setsPassword }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ include "jangbu.labels" . }}
data:
  jangbu.toml: {{ .Values.config | quote }}
  {{- if $setsPassword }}
  # A restored cluster has the original's passwords, but the operator knows only this one.
  operator.yaml: |
    users:
      - {name: operator, password_file: /run/jangbu/operator.password}
  {{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "jangbu.labels" . }}
  annotations:
    jangbu.io/settings: {{ include "jangbu.settings" . | squote }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int .Values.replicas }}
  {{- if .Values.firstOrdinal }}
  ordinals: {start: {{ int .Values.firstOrdinal }}}
  {{- end }}
  # The first pod cannot become ready until the others run.
  podManagementPolicy: Parallel
  # Kubernetes would restart a pod while another is down. The operator evicts them instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  # Time for leadership to return to a restarted node before the next one stops.
  minReadySeconds: 15
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      {{- $checksum := ternary dict (dict "jangbu.io/config" (sha256sum .Values.config)) (empty .Values.config) }}
      {{- include "jangbu.podMetadata" (dict "root" . "annotations" $checksum "needsNativeSidecar" .Values.restore.from) | nindent 6 }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      # A node transfers leadership and shuts down within 10 s.
      terminationGracePeriodSeconds: 20
      {{- include "jangbu.podSecurity" . | nindent 6 }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "jangbu.affinity" . | fromJson }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if eq .Values.placement "zones" }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          # With fewer zones, one of them would hold a majority.
          minDomains: 3
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Ignores machines that cannot take a pod, such as the control plane.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app.kubernetes.io/name: {{ $name }}}
      {{- end }}
      {{- if .Values.restore.from }}
      initContainers: {{- include "jangbu.restore" . | trim | nindent 8 }}
      {{- end }}
      containers:
        - name: jangbu
          image: {{ include "jangbu.image" . }}
          # The first three pods form the cluster. The others join it and get new ids, because a removed id is never reused.
          command:
            - bash
            - -ec
            - |
              if ((POD_INDEX <= {{ index $ordinals 2 }})); then
                set -- "$@" "--node=$POD_INDEX" "--cluster=$FOUNDERS"
              else
                set -- "$@" "--join={{ $name }}-join.$NAMESPACE.svc:9093" "--peer-advertise=$POD.$DOMAIN:9093"
              fi
              {{- if .Values.external.enabled }}
              external=({{ range .Values.external.brokers }} {{ .host }}:{{ int .port }}{{ end }} )
              set -- "$@" "--advertise=EXTERNAL://${external[POD_INDEX - {{ first $ordinals }}]}"
              {{- end }}
              {{- if eq .Values.placement "zones" }}
              if [ -z "$ZONE" ]; then
                echo "the pod has no zone, and so no rack: placement=zones needs Kubernetes 1.35 or newer; set placement=hosts" >&2
                # A broker that has run without a rack continues.
                [ -e "$JANGBU_DATA/store" ]
              fi
              {{- end }}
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
            - --listen={{ $protocol }}://:9092
            - --advertise={{ $protocol }}://$(POD).$(DOMAIN):9092
            - --http=:9600
            {{- with include "jangbu.allowedHosts" . }}
            - {{ printf "--http-allowed-hosts=%s" . | quote }}
            {{- end }}
            - --log=json
            {{- if .Values.external.enabled }}
            - --listen=EXTERNAL://:9094
            - --listener-protocol=EXTERNAL:{{ $protocol }}
            {{- end }}
            {{- if eq .Values.placement "zones" }}
            - --rack=$(ZONE)
            {{- end }}
            {{- if $isSecure }}
            - --tls-cert=/run/jangbu/$(POD).crt
            - --tls-key=/run/jangbu-key/tls.key
            - --tls-issuer-ca=/run/jangbu/ca.crt
            - --http-tls
            - --peer-secret-file=/run/jangbu/peer.secret
            - --bootstrap-user-file=/run/jangbu/bootstrap-user
            - --authorize
            {{- with concat (ternary list (list "User:admin" "User:operator") $isInit) .Values.security.superUsers }}
            - {{ printf "--super-users=%s" (join ";" .) | quote }}
            {{- end }}
            {{- end }}
            {{- if .Values.objectStore.url }}
            {{- include "jangbu.storeArgs" . | trim | nindent 12 }}
            {{- end }}
            {{- if .Values.config }}
            - --config=/etc/jangbu/jangbu.toml
            {{- end }}
            {{- if $setsPassword }}
            - --apply=/etc/jangbu/operator.yaml
            {{- end }}
          env:
            {{- include "jangbu.env" . | nindent 12 }}
            - name: FOUNDERS
              value: {{ include "jangbu.nodes" (list . (slice $ordinals 0 3)) }}
            {{- if eq .Values.placement "zones" }}
            # From release 1.35 on, Kubernetes copies this label from the pod's machine.
            - name: ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            {{- if .Values.holdVersion }}
            - {name: JANGBU_HOLD_VERSION, value: "true"}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peer, containerPort: 9093}
            - {name: http, containerPort: 9600}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
          # Liveness must not depend on peers: restarting a node does not restore a quorum.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Passes once the replicas have caught up, which holds back evictions until then.
          readinessProbe:
            httpGet: {path: /readyz/replicas, port: http, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- include "jangbu.containerSecurity" . | nindent 10 }}
          volumeMounts:
            {{- include "jangbu.mounts" . | nindent 12 }}
            {{- if or .Values.config $setsPassword }}
            - {name: config, mountPath: /etc/jangbu, readOnly: true}
            {{- end }}
            {{- if $isSecure }}
            - {name: security, mountPath: /run/jangbu, readOnly: true}
            # A template cannot select a secret by pod, but it can select one file. That file gets no updates, so renewals keep the key.
            - {name: keys, mountPath: /run/jangbu-key/tls.key, subPathExpr: $(POD).key, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if or .Values.config $setsPassword }}
        - {name: config, configMap: {name: {{ $name }}}}
        {{- end }}
        {{- with .Values.objectStore.secret.name }}
        - {name: object-store, secret: {secretName: {{ . }}, defaultMode: 288}}
        {{- end }}
        {{- if $isSecure }}
        - name: security
          projected:
            # Mode 0440.
            defaultMode: 288
            sources:
              - secret:
                  name: {{ $secrets.internal }}
                  items:
                    - {key: peer.secret, path: peer.secret}
                    - {key: bootstrap-user, path: bootstrap-user}
                    {{- if $setsPassword }}
                    - {key: operator.password, path: operator.password}
                    {{- end }}
              - secret: {name: {{ $secrets.first }}, items: [{key: {{ $secrets.ca }}, path: ca.crt}]}
              {{- range $ordinals }}
              - secret: {name: {{ $name }}-node-{{ . }}, items: [{key: {{ $secrets.cert }}, path: {{ $name }}-{{ . }}.crt}]}
              {{- end }}
        - name: keys
          projected:
            defaultMode: 288
            sources:
              {{- range $ordinals }}
              - secret: {name: {{ $name }}-node-{{ . }}, items: [{key: tls.key, path: {{ $name }}-{{ . }}.key}]}
              {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
