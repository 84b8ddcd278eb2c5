"""The property test of disk space: see space.py."""
