"""Tests that need no broker. `smoke` runs the suites end to end."""
