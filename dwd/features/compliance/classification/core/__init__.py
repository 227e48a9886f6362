"""Detects sensitive data such as card numbers, and computes changes to a bucket's classification, without I/O."""
