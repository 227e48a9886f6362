"""Profiles, layouts, and the choice of devices. Pure: no I/O, clock or randomness."""
