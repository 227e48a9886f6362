"""Defines redundancy profiles, and computes the layouts that assign blocks to devices.

The code uses no I/O, clock or randomness.
"""
