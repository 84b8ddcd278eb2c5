{{- /* Mistakes that values.schema.json cannot express. */ -}}
{{- $name := include "jangbu.name" . }}
{{- $security := .Values.security }}
{{- $store := .Values.objectStore }}
{{- if or (gt (len $name) 40) (not (regexMatch "^[a-z][-a-z0-9]*$" $name)) }}
{{- fail "the release name must begin with a letter and have at most 33 characters, without dots; or set fullnameOverride" }}
{{- end }}
{{- if and $security.enabled (ne (eq $security.certificates "cert-manager") (not (empty $security.issuerRef.name))) }}
{{- fail "security.certificates=cert-manager and security.issuerRef.name need each other" }}
{{- end }}
{{- if and $security.enabled (regexMatch `(?m)^\s*["']?http_tls["']?\s*=\s*false` .Values.config) }}
{{- fail "security.enabled=true serves HTTP over TLS; remove http_tls from config" }}
{{- end }}
{{- if and (not $security.enabled) (or (ne $security.certificates "generated") $security.extraHosts $security.superUsers) }}
{{- fail "the other values of security need security.enabled=true" }}
{{- end }}
{{- if and (not $store.url) (not .Values.restore.from) (or $store.endpoint $store.accessKeyId $store.secret.name $store.instanceCredentials) }}
{{- fail "the other values of objectStore need objectStore.url or restore.from" }}
{{- end }}
{{- $hasKeys := or $store.secret.name $store.instanceCredentials .Values.extraEnv .Values.config }}
{{- if and (regexMatch "(^| )(s3|gs|az)://" (print $store.url " " .Values.restore.from)) (not $hasKeys) }}
{{- fail "the object store needs objectStore.secret.name or objectStore.instanceCredentials" }}
{{- end }}
{{- if and (not .Values.restore.from) (or .Values.restore.to .Values.restore.allowGaps) }}
{{- fail "the other values of restore need restore.from" }}
{{- end }}
{{- with .Values.external }}
{{- $addresses := list }}
{{- range .brokers }}
{{- $addresses = append $addresses (printf "%s:%d" (ternary "" .host (eq $.Values.external.type "NodePort")) (int .port)) }}
{{- end }}
{{- if and .brokers (not .enabled) }}
{{- fail "external.brokers needs external.enabled=true" }}
{{- else if and .enabled (lt (len .brokers) (int $.Values.replicas)) }}
{{- fail (printf "external.brokers needs an address for each of the %d replicas" (int $.Values.replicas)) }}
{{- else if ne (len $addresses) (len (uniq $addresses)) }}
{{- fail "each of external.brokers needs its own address, and with NodePort its own port" }}
{{- end }}
{{- end }}
{{- if eq (toString .Values.enabled) "false" }}
{{- fail (printf "enabled=false needs `condition: %s.enabled` in the parent chart's dependency" .Chart.Name) }}
{{- end }}
{{- /* An alias is not part of the names, because that would rename existing releases. All charts of a release share .Release. */}}
{{- if kindIs "map" .Release }}
{{- $key := printf "jangbu.io/%s" $name }}
{{- $owner := get .Release $key | default .Template.BasePath }}
{{- if ne $owner .Template.BasePath }}
{{- fail (printf "%s and %s both name their resources %s; set fullnameOverride for the new one" (dir $owner) (dir .Template.BasePath) $name) }}
{{- end }}
{{- $_ := set .Release $key $owner }}
{{- end }}
{{- with include "jangbu.ingress" . | fromJson }}
{{- if not .hosts }}
{{- fail "ingress.enabled needs ingress.hosts" }}
{{- end }}
{{- $isOpen := or (not $security.enabled) (regexMatch `(?mi)^\s*["']?http_auth["']?\s*=\s*["']+optional` $.Values.config) }}
{{- range $.Values.extraEnv }}
{{- if and (eq .name "JANGBU_HTTP_AUTH") (not (has .value (list "auto" "required"))) }}{{ $isOpen = true }}{{ end }}
{{- end }}
{{- if and $isOpen (not .allowUnauthenticated) }}
{{- fail "the Ingress would publish the console and the HTTP API without a login; require one, or set ingress.allowUnauthenticated=true" }}
{{- end }}
{{- $configured := include "jangbu.configuredHosts" $ }}
{{- range .hosts }}
{{- if and $configured (not (regexMatch (printf `["', /](%s|\*)["', /]` (regexQuoteMeta .)) $configured)) }}
{{- fail (printf "config sets http_allowed_hosts, which must then include %s of ingress.hosts" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $settings := dig "metadata" "annotations" "jangbu.io/settings" "" . }}
{{- if ne (dig "spec" "ordinals" "start" 0 . | int) (int $.Values.firstOrdinal) }}
{{- fail "firstOrdinal cannot change" }}
{{- else if and $settings (ne (hasKey (fromJson $settings) "login") $security.enabled) }}
{{- fail "security.enabled cannot change; install another release, and move the data with a cluster link or a restore" }}
{{- else if and $.Values.restore.from (not (contains "\"restores\":true" $settings)) }}
{{- fail "restore.from fills only a new release; `jangbu topic restore` restores a topic into this one" }}
{{- end }}
{{- end }}
