"""Stores the entries and hard state of all groups of a node in one journal, so that they share each fdatasync."""
