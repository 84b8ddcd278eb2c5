"""Sends the same requests to Kafka and jangbu, and compares the responses field by field."""
