"""Decides, without I/O, whether the remaining nodes can take the load, and which of them leads each group."""
