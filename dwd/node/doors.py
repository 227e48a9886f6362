"""Installs the audit hook in a node's middleware, and identifies the buckets that need extra checks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from dwd.audit.core.space import Limit
from dwd.audit.ports import Trail
from dwd.audit.witness.levels import Levels
from dwd.audit.witness.witness import TrailWitness
from dwd.base.clock import Clock
from dwd.classification.auditing import demand, is_regulated
from dwd.compliance.guards import is_under_a_framework
from dwd.custody.vault import is_vault
from dwd.doors.seam import Seam
from dwd.meta.view import ControlView

GUARDED: tuple[Callable[[ControlView, str], bool], ...] = (is_regulated, is_under_a_framework, is_vault)
"""Each returns whether a bucket needs checks or auditing. Gateway workers forward the requests for such a bucket."""


def is_guarded(view: ControlView, bucket: str) -> bool:
    return any(applies(view, bucket) for applies in GUARDED)


@contextmanager
def witnessing(
    seam: Seam, trail: Trail, view: ControlView, clock: Clock, refused: Callable[[], Limit]
) -> Iterator[TrailWitness]:
    """Reports requests to the audit log. Yields the worker that closes each counting period."""
    witness, levels = TrailWitness(trail, clock, refused), Levels()
    seam.witness = witness
    seam.quotas.append(witness.limit)
    seam.observers.append(witness.observe)
    seam.demands.append(lambda request: levels.of(view.topology(), request.bucket))
    seam.demands.append(partial(demand, view))
    try:
        yield witness
    finally:
        witness.close_period()
