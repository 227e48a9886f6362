"""Computes region health, and how failovers change the federation config. Nothing here does I/O."""
