"""Recognizes the bucket that holds the drills' test objects (canaries).

Cluster configuration files ignore that bucket: exporting a file omits it, and applying a file never deletes it.
"""

from __future__ import annotations

from dwd.features.drills import canaries
from dwd.meta.view import ControlView


def is_drill_bucket(view: ControlView, name: str) -> bool:
    """Returns whether this is the canary bucket, which must belong to an admin and have no object lock."""
    row = view.bucket(name) if name == canaries.BUCKET else None
    return bool(row and not row.object_lock and (owner := view.user(row.owner)) and owner.admin)
