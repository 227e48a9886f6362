"""Encodes result rows. DuckDB formats the values and Arrow holds them in batches, so no Python code runs per value."""
