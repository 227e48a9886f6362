"""Recognizes the buckets that drills create, so that cluster files neither export nor prune them."""

from __future__ import annotations

from dwd.features.drills import canaries
from dwd.features.drills.scenarios import probes
from dwd.meta.view import ControlView


def is_drill_bucket(view: ControlView, name: str) -> bool:
    """A bucket of such a name that an ordinary user owns, or that has object lock, is not one of them."""
    prefix, _, started = name.rpartition("-")
    is_named_so = name == canaries.BUCKET or (prefix == probes.BUCKET and started.isdecimal())
    row = view.bucket(name) if is_named_so else None
    return bool(row and not row.object_lock and (owner := view.user(row.owner)) and owner.admin)
