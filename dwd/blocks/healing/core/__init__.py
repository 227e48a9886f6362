"""Decides what a block needs from its row, its layout and the devices. Pure: no I/O, clock or randomness."""
