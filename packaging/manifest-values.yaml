# A cluster in three zones with TLS, SASL and ACLs, for Kubernetes 1.35 or newer.
# docs/guides/kubernetes.md creates its three secrets. Set `image` in both places, and the storage size, then:
#     kubectl apply -f packaging/kubernetes.yaml
#
# Do not apply it to a cluster without authentication, whose pods are numbered from 0; CHANGELOG.md has the upgrade step.
#
# The certificates name the pods, so clients list jangbu-1.jangbu-nodes.NAMESPACE.svc:9092 and the other two.
scaleGuard: false
security: {certificates: init}
