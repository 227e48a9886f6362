"""Compares the metadata of two buckets to decide which objects to copy, and in which parts. It does no I/O."""
