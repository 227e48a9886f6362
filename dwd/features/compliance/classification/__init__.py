"""Assigns data classes to objects, checks writes against them, and permanently deletes classified data.

`classifier` changes classes, `write_screen` checks writes, and `disposal.job` deletes data.
"""
