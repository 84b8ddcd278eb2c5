{{/* It is also the only selector label, as in the manifests of release 0.3.0. */}}
{{- define "jangbu.name" -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-jangbu" .Release.Name) (contains "jangbu" .Release.Name)) -}}
{{- end -}}

{{- define "jangbu.labels" -}}
{app.kubernetes.io/name: {{ include "jangbu.name" . }}, app.kubernetes.io/instance: {{ .Release.Name | quote }}}
{{- end -}}

{{- define "jangbu.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{/* The pods' numbers, as a JSON list of strings. */}}
{{- define "jangbu.ordinals" -}}
{{- $first := int .Values.firstOrdinal -}}
{{- untilStep $first (add $first .Values.replicas | int) 1 | toStrings | toJson -}}
{{- end -}}

{{/* The value of --cluster for (list ROOT ORDINALS). */}}
{{- define "jangbu.nodes" -}}
{{- $name := include "jangbu.name" (first .) -}}
{{- range $at, $id := last . }}{{ if $at }},{{ end }}{{ $id }}@{{ $name }}-{{ $id }}.$(DOMAIN):9093{{ end -}}
{{- end -}}

{{/* The secrets and keys of a secured cluster, as JSON. */}}
{{- define "jangbu.secrets" -}}
{{- $name := include "jangbu.name" . -}}
{{- $first := printf "%s-node-%d" $name (int .Values.firstOrdinal) -}}
{{- if eq .Values.security.certificates "init" -}}
{{- dict "internal" $first "first" $first "cert" "tls.pem" "ca" "ca.pem" | toJson -}}
{{- else -}}
{{- dict "internal" (printf "%s-internal" $name) "first" $first "cert" "tls.crt" "ca" "ca.crt" | toJson -}}
{{- end -}}
{{- end -}}

{{/* The users besides the operator by their secrets, as JSON. */}}
{{- define "jangbu.users" -}}
{{- $name := include "jangbu.name" . -}}
{{- $users := dict -}}
{{- if .Values.security.enabled -}}
{{- if ne .Values.security.certificates "init" }}{{ $_ := set $users (printf "%s-admin" $name) "admin" }}{{ end -}}
{{- if .Values.monitoring.podMonitor }}{{ $_ := set $users (printf "%s-metrics" $name) "metrics" }}{{ end -}}
{{- end -}}
{{- toJson $users -}}
{{- end -}}

{{/* The names in each pod's certificate by its secret, as JSON. */}}
{{- define "jangbu.hosts" -}}
{{- $name := include "jangbu.name" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $all := dict -}}
{{- range $at, $id := include "jangbu.ordinals" . | fromJsonArray -}}
{{- $own := printf "%s-%s.%s-nodes.%s.svc" $name $id $name $namespace -}}
{{- $service := printf "%s.%s.svc" $name $namespace -}}
{{- $hosts := list $own (printf "%s.cluster.local" $own) $name (printf "%s.%s" $name $namespace) $service (printf "%s.cluster.local" $service) "localhost" -}}
{{- if $.Values.external.enabled }}{{ $hosts = append $hosts (index $.Values.external.brokers $at).host }}{{ end -}}
{{- $_ := set $all (printf "%s-node-%s" $name $id) (concat $hosts $.Values.security.extraHosts | uniq) -}}
{{- end -}}
{{- toJson $all -}}
{{- end -}}

{{- define "jangbu.podSecurity" -}}
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end -}}

{{- define "jangbu.containerSecurity" -}}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/*
The pod of the operator or of a hook. It takes `root`, the container's `name` and its `script`, and optionally `secrets` to mount
by name, `envFrom` and a `configMap`.
*/}}
{{- define "jangbu.toolPod" -}}
{{- $root := .root -}}
{{- $name := include "jangbu.name" $root -}}
serviceAccountName: {{ $name }}-operator
{{ include "jangbu.podSecurity" $root }}
{{- with $root.Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
containers:
  - name: {{ .name }}
    image: {{ $root.Values.operator.image | default (include "jangbu.image" $root) }}
    command:
      - bash
      - -euc
      - {{ toYaml (trim .script) | indent 6 | trim }}
    env:
      - {name: JANGBU_STATEFUL_SET, value: {{ $name }}}
      - {name: JANGBU_CLUSTERS, value: /tmp/clusters.toml}
    {{- with .envFrom }}
    envFrom:
      - secretRef: {name: {{ . }}}
    {{- end }}
    resources: {{- toYaml $root.Values.operator.resources | nindent 6 }}
    {{- include "jangbu.containerSecurity" $root | nindent 4 }}
    volumeMounts:
      - {name: tmp, mountPath: /tmp}
      {{- if .configMap }}
      - {name: files, mountPath: /etc/jangbu, readOnly: true}
      {{- end }}
      {{- range $secret, $user := .secrets }}
      - {name: {{ $user }}, mountPath: /run/{{ $user }}, readOnly: true}
      {{- end }}
volumes:
  - {name: tmp, emptyDir: {medium: Memory}}
  {{- with .configMap }}
  - {name: files, configMap: {name: {{ . }}}}
  {{- end }}
  {{- range $secret, $user := .secrets }}
  - {name: {{ $user }}, secret: {secretName: {{ $secret }}, defaultMode: 288}}
  {{- end }}
{{- end -}}
