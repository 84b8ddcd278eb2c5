# A three-node cluster for Kubernetes 1.28 or newer, without authentication. See docs/guides/kubernetes.md.
# Set `image` in both places, and the storage size, then:
#     kubectl apply -f packaging/kubernetes.yaml
#
# Clients in the Kubernetes cluster use jangbu.NAMESPACE:9092.
firstOrdinal: 0
placement: hosts
networkPolicy: false
scaleGuard: false
security: {enabled: false}
