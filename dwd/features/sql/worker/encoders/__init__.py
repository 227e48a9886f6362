"""Encodes result rows. DuckDB formats the values and Arrow carries them, so Python touches no single value."""
