"""Cluster links with a real Kafka as their source."""
