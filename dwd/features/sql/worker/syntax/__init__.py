"""Builds, prints and walks DuckDB's syntax trees, and finds the types of their expressions."""
