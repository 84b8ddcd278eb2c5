{{/* What the operator needs to know; tools/deploy/src/kubernetes/workload.rs reads it. */}}
{{- define "jangbu.settings" -}}
{{- $settings := dict "ignoredChecks" .Values.operator.ignoredChecks "restores" (not (empty .Values.restore.from)) -}}
{{- if .Values.security.enabled -}}
{{- $secrets := include "jangbu.secrets" . | fromJson -}}
{{- $_ := set $settings "login" (dict "secret" $secrets.internal "caSecret" $secrets.first "caKey" $secrets.ca) -}}
{{- $_ = set $settings "passwords" (include "jangbu.users" . | fromJson) -}}
{{- if ne .Values.security.certificates "init" }}{{ $_ = set $settings "internalSecret" $secrets.internal }}{{ end -}}
{{- if eq .Values.security.certificates "generated" }}{{ $_ = set $settings "certificates" (include "jangbu.hosts" . | fromJson) }}{{ end -}}
{{- end -}}
{{- toJson $settings -}}
{{- end -}}

{{/*
The brokers' affinity as JSON: that of the values, and one broker per machine. Any two brokers can be a majority of a
partition's three replicas, and racks do not prevent that, because a pod can move and a drain can empty a rack.
*/}}
{{- define "jangbu.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if ne .Values.placement "none" -}}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- $brokers := dict "matchLabels" (dict "app.kubernetes.io/name" (include "jangbu.name" .)) -}}
{{- $rules := $affinity.podAntiAffinity | default dict -}}
{{- $terms := append (get $rules $key | default list) (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $brokers) -}}
{{- $_ := set $affinity "podAntiAffinity" (set $rules $key $terms) -}}
{{- end -}}
{{- toJson $affinity -}}
{{- end -}}

{{/* The variables of a broker and of its restore. */}}
{{- define "jangbu.env" -}}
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
  value: {{ include "jangbu.name" . }}-nodes.$(NAMESPACE).svc
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The flags of the object store, for `serve` and for `restore`. */}}
{{- define "jangbu.storeArgs" -}}
{{- with .Values.objectStore -}}
{{- range $flag, $value := dict "" .url "-endpoint" .endpoint "-region" .region "-access-key-id" .accessKeyId }}
{{- if $value }}
- {{ printf "--object-store%s=%s" $flag $value | quote }}
{{- end }}
{{- end }}
{{- if .secret.name }}
- --object-store-secret-key-file=/run/object-store/{{ .secret.key }}
{{- end }}
{{- if .instanceCredentials }}
- --object-store-instance-credentials
{{- end }}
{{- end -}}
{{- end -}}

{{- define "jangbu.mounts" -}}
- {name: data, mountPath: /var/lib/jangbu}
- {name: tmp, mountPath: /tmp}
{{- if .Values.objectStore.secret.name }}
- {name: object-store, mountPath: /run/object-store, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/*
The two init containers of a restore; tools/deploy/src/kubernetes/restore.rs orders them.
A volume outlives the operator's ConfigMap, so a file on it names the restore that filled its cluster.
*/}}
{{- define "jangbu.restore" -}}
{{- $name := include "jangbu.name" . -}}
{{- range $step := list "plan" "restore" }}
- name: {{ $step }}
  image: {{ include "jangbu.image" $ }}
  command:
    - bash
    - -ec
    - |
      mark=$JANGBU_DATA/jangbu-restored
      origin={{ list $.Values.restore.from $.Values.restore.to | toJson | sha256sum }}
      {{- if eq $step "plan" }}
      [ -z "$PLAN" ] || exit 0
      if grep -qsx "$origin" "$mark"; then
        echo restored >/dev/termination-log
      elif [ -e "$JANGBU_DATA/store" ] && [ ! -e "$JANGBU_DATA/jangbu-restoring" ]; then
        echo "error: the volume already holds a cluster; remove restore.from to keep it, or uninstall and delete the claims to restore" >&2
        exit 1
      else
        jangbu "$@" ${RACKS:+"--racks=$RACKS"} --dry-run --json >/tmp/plan
        sed -n 's/.*"plan":"\([^"]*\)".*/\1/p' /tmp/plan >/dev/termination-log
      fi
      {{- else }}
      # An interrupted restore has its own plan.
      if [ "$PLAN" = restored ]; then DONE=true PLAN=; fi
      if [ -e "$JANGBU_DATA/jangbu-restoring" ] || { [ -z "$DONE" ] && [ ! -e "$JANGBU_DATA/store" ]; }; then
        # The first process of a container ignores a signal that it does not handle.
        trap 'exit 143' TERM
        jangbu "$@" ${RACKS:+"--racks=$RACKS"} ${PLAN:+"--plan=$PLAN"} &
        wait "$!"
      fi
      # A full disk must not keep the broker from starting.
      grep -qsx "$origin" "$mark" || { echo "$origin" >"$mark" && sync "$mark"; } || true
      {{- end }}
    - jangbu
  args:
    - restore
    - {{ printf "--from=%s" $.Values.restore.from | quote }}
    - --node=$(POD_INDEX)
    - --cluster={{ include "jangbu.nodes" (list $ (include "jangbu.ordinals" $ | fromJsonArray)) }}
    {{- with $.Values.restore.to }}
    - {{ printf "--to=%s" . | quote }}
    {{- end }}
    {{- if $.Values.restore.allowGaps }}
    - --allow-gaps
    {{- end }}
    {{- with include "jangbu.storeArgs" $ | trim }}
    {{- . | nindent 4 }}
    {{- end }}
  env:
    {{- include "jangbu.env" $ | nindent 4 }}
    {{- range $key, $isOptional := dict "racks" false "plan" (eq $step "plan") "done" true }}
    - name: {{ upper $key }}
      valueFrom:
        configMapKeyRef: {name: {{ $name }}-restore, key: {{ $key }}, optional: {{ $isOptional }}}
    {{- end }}
  resources: {{- toYaml $.Values.resources | nindent 4 }}
  {{- include "jangbu.containerSecurity" $ | nindent 2 }}
  volumeMounts: {{- include "jangbu.mounts" $ | nindent 4 }}
{{- end }}
{{- end -}}

{{/* The value of --http-allowed-hosts. The flag replaces the variable and the key of `config`; checks.yaml sees to the latter. */}}
{{- define "jangbu.allowedHosts" -}}
{{- $hosts := (include "jangbu.ingress" . | fromJson).hosts -}}
{{- if and $hosts (not (include "jangbu.configuredHosts" .)) -}}
{{- range .Values.extraEnv }}{{ if eq .name "JANGBU_HTTP_ALLOWED_HOSTS" }}{{ $hosts = append $hosts (printf "$(%s)" .name) }}{{ end }}{{ end -}}
{{- join "," $hosts -}}
{{- end -}}
{{- end -}}

{{/* The assignment of http_allowed_hosts in `config`. */}}
{{- define "jangbu.configuredHosts" -}}
{{- regexFind `(?m)^\s*["']?http_allowed_hosts["']?\s*=\s*(\[(?s:.*?)\]\s*(#.*)?$|.*)` .Values.config -}}
{{- end -}}
