"""Record values."""
