"""Schedules the scrubs of a device. Pure: no I/O, clock or randomness."""
