"""The parts of damage.py."""
