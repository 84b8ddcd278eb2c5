"""Starts, signals and stops jangbu processes, and waits for conditions. Every suite uses it.

It needs only the standard library, because each suite has its own virtual environment.
"""

from harness.cluster import Cluster, loopback_nodes
from harness.node import Node, StartFailed, free_address
from harness.wait import PATIENCE_SECONDS, Failed, attempts, wait_until, wait_while

__all__ = [
    "PATIENCE_SECONDS",
    "Cluster",
    "Failed",
    "Node",
    "StartFailed",
    "attempts",
    "free_address",
    "loopback_nodes",
    "wait_until",
    "wait_while",
]
