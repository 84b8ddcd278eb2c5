"""Resumable comparisons between brokers, run by `bench suites`. Each module has a subclass of `Bench`."""
