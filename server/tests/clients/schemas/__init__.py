"""The schema registry and schema enforcement, tested with Confluent's serializers against three nodes."""
