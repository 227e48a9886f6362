"""Demos that write their commands and output to a page in docs/."""
