"""Other programs read jangbu's Iceberg tables, and must find exactly what was produced."""
