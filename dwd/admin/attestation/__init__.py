"""Gathers reports of compliance and their evidence from all parts of a node."""
