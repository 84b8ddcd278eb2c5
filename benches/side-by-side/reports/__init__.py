"""Statistics, tables and charts. Nothing here measures."""
