"""Implements the disasters that a drill can simulate."""
