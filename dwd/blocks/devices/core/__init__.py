"""Computes when and how fast a device is scrubbed. The code uses no I/O, clock or randomness."""
