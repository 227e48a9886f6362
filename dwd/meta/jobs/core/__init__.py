"""Decides which node runs which job. This package does no I/O."""
