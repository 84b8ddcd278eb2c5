{{- $name := include "jangbu.name" . }}
{{- $labels := merge (include "jangbu.labels" . | fromYaml) .Values.monitoring.labels }}
{{- if .Values.monitoring.podMonitor }}
{{- $secrets := include "jangbu.secrets" . | fromJson }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      relabelings:
        # The alert rules select jobs by this word, and a pod's address changes.
        - {targetLabel: job, replacement: "jangbu/{{ .Release.Namespace }}/{{ $name }}"}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if .Values.security.enabled }}
      scheme: https
      tlsConfig:
        # Prometheus connects to the pod's address, which no certificate has.
        serverName: {{ ternary "localhost" (printf "%s.%s.svc" $name .Release.Namespace) (eq .Values.security.certificates "init") }}
        ca:
          secret: {name: {{ $secrets.first }}, key: {{ $secrets.ca }}}
      basicAuth:
        username: {name: {{ $name }}-metrics, key: username}
        password: {name: {{ $name }}-metrics, key: password}
      {{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: {{ merge dict $labels (dict "grafana_dashboard" "1") | toJson }}
data:
  jangbu.json: {{ .Files.Get "files/dashboard.json" | fromJson | toJson | quote }}
{{- end }}
