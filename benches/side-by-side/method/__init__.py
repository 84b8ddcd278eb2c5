"""How workloads are measured: warm-up, alternating rounds and the journal."""
