"""Decides which repair or move a block needs. The code uses no I/O, clock or randomness."""
