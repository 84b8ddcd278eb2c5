"""Share groups under the Java, librdkafka and franz-go share consumers."""
