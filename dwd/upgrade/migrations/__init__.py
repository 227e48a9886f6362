"""Migrations of the groups of a cluster: listed, rehearsed, run when an upgrade is finalised, and taken back."""
