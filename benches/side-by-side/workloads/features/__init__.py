"""Benchmarks of single features. Each module has `measure(options, work)` and `report(results)`."""
