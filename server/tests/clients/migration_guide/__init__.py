"""The migration guide, executed from a secured Kafka to a secured cluster of three nodes."""
