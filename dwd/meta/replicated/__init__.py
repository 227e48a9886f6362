"""Implements typed records that replicate between regions."""
