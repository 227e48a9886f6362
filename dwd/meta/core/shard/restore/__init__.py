"""Restores versions from a backup while clients keep writing."""
