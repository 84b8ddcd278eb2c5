{{- if and .Values.security.enabled (eq .Values.security.certificates "cert-manager") }}
{{- range $secret, $hosts := include "jangbu.hosts" . | fromJson }}
{{- $addresses := list }}
{{- $names := list }}
{{- range $hosts }}
{{- if regexMatch "^[0-9.]+$" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $secret }}
  labels: {{ include "jangbu.labels" $ }}
spec:
  secretName: {{ $secret }}
  issuerRef: {{ toJson $.Values.security.issuerRef }}
  dnsNames: {{ toJson $names }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth]
  # A running pod receives a renewed certificate, but not a new key.
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Never}
{{- end }}
{{- end }}
