"""Migrations of a group: how its rows get from one active version to the next, and back."""
