"""Tallies: how much was counted for each SLO, and how much of it was bad."""
