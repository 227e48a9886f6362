"""Decides from the metadata of both sides which objects to copy, and in which parts. It does no I/O."""
