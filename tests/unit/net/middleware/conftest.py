"""A seam that tells a trail in memory."""

import pytest

from dwd.base.errors import PermissionDenied
from dwd.base.formats.audit.events import Kind
from dwd.features.audit.recording.hook.request_auditor import RequestAuditor
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit, Request
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import MemoryAuditLog

LEVELS = {"writes": Audit.WRITES, "all": Audit.ALL, "strict": Audit.STRICT}
"""By the name of the bucket."""


class Watched:
    """Its screen refuses the credentials in `locked`, and its check the keys named "forbidden"."""

    def __init__(self) -> None:
        self.clock, self.middleware = ManualClock(), Middleware()
        self.trail = MemoryAuditLog(self.clock)
        self.witness = self.middleware.witness = RequestAuditor(self.trail, self.clock)
        self.seen: list[Request] = []
        self.locked: set[str] = set()
        self.middleware.screens.append(self._screen)
        self.middleware.checks.append(_check)
        self.middleware.demands.append(lambda request: LEVELS.get(request.bucket, Audit.OFF))
        self.middleware.observers += [self.witness.observe, self.seen.append]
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
