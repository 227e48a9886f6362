"""A seam that tells a trail in memory."""

from __future__ import annotations

import pytest

from dwd.audit.witness.witness import TrailWitness
from dwd.base.audit.acts import Kind
from dwd.base.errors import PermissionDenied
from dwd.doors.request import Audit, Request
from dwd.doors.seam import Seam
from tests.twins.manual_clock import ManualClock
from tests.twins.memory_trail import MemoryTrail

LEVELS = {"writes": Audit.WRITES, "all": Audit.ALL, "strict": Audit.STRICT}
"""By the name of the bucket."""


class Watched:
    """Its screen refuses the credentials in `locked`, and its check the keys named "forbidden"."""

    def __init__(self) -> None:
        self.clock, self.seam = ManualClock(), Seam()
        self.trail = MemoryTrail(self.clock)
        self.witness = self.seam.witness = TrailWitness(self.trail, self.clock)
        self.seen: list[Request] = []
        self.locked: set[str] = set()
        self.seam.screens.append(self._screen)
        self.seam.checks.append(_check)
        self.seam.demands.append(lambda request: LEVELS.get(request.bucket, Audit.OFF))
        self.seam.observers += [self.witness.observe, self.seen.append]
        self._told = 0

    def news(self) -> list[str]:
        """Returns a line for each record since the last call, but for uses of keys."""
        acts, self._told = self.trail.acts[self._told :], len(self.trail.records)
        words = (
            (one.action, one.bucket, one.target, one.outcome, one.code) for one in acts if one.kind != Kind.KEY_USE
        )
        return [" ".join(filter(None, one)) for one in words]

    def _screen(self, request: Request) -> None:
        if request.credential in self.locked:
            raise PermissionDenied("test.locked", "locked")


def _check(request: Request) -> None:
    if request.key == "forbidden":
        raise PermissionDenied("test.forbidden", "forbidden")


@pytest.fixture
def watched() -> Watched:
    return Watched()
