placement: none
security: {enabled: false}
networkPolicy: false
scaleGuard: false
external:
  enabled: true
  type: NodePort
  brokers: [{host: localhost, port: 30001}, {host: localhost, port: 30002}, {host: localhost, port: 30003}]
monitoring: {podMonitor: true}
