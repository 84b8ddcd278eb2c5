"""Starts, observes and stops brokers and clusters on loopback."""
