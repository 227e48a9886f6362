"""Migrations of what one node keeps for itself: device indexes, the archive of metrics, and its settings file."""
