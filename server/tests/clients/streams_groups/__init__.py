"""Streams groups under real Kafka Streams applications. Start it with streams-groups.sh."""
