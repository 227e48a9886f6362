"""Assigns data classes, checks writes against them, and disposes of classified data.

Changes enter at `classifier`, writes at `write_screen`, and disposals at `disposal.job`.
"""
