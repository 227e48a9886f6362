"""What is plugged into the doors of a node."""

from __future__ import annotations

from collections.abc import Callable

from dwd.meta.view import ControlView

GUARDED: tuple[Callable[[ControlView, str], bool], ...] = ()
"""Each says by control whether checks or demands apply to a bucket. Gateway workers pass its requests on."""


def is_guarded(view: ControlView, bucket: str) -> bool:
    return any(applies(view, bucket) for applies in GUARDED)
