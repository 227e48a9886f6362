"""Defines the record kind under which restored records stay paused."""

from dwd.base.former_paths import offer_moved_names

PAUSED = "restore.paused"
"""A paused record is kept under this kind, followed by its own path."""

offer_moved_names(__name__)
