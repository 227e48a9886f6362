"""Implements PostgreSQL's dialect, system catalog and row formats in the worker."""
