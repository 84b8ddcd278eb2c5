"""The bank-transfer workload: transactions of three real clients under cluster faults. `bank.py` runs it."""
