"""The checks behind `make test` and its smaller relatives. Start them through scripts/test, which sets up the tools."""
