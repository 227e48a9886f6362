"""Provides fake I/O interfaces that fail, slow down or record, for tests and failure drills.

The package holds no tests, and nothing that a production daemon needs. No other package imports it. Tests use the fakes
directly, or run a whole node on them with `python -m dwd.testing.daemon`.
"""
