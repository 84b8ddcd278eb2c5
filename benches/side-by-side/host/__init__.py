"""The machine under the brokers: its tools, disk and ports."""
