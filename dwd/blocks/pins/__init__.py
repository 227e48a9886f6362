"""Pins keep the blocks that running downloads need from being deleted."""
