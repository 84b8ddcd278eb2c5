"""TLS, SASL and ACLs under real clients; see security.sh."""
