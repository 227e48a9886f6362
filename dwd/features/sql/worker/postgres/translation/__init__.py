"""Translates expressions that mean one thing to PostgreSQL and another to DuckDB."""
