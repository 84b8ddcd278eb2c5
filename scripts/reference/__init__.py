"""Generates docs/reference/generated from a binary and its source; see __main__.py."""
