"""Watches over access reviews: the worker that lets access expire, and the check access.review."""

from __future__ import annotations

from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, NotFound
from dwd.base.formats.compliance import CheckFinding, NotRefused, Scope
from dwd.base.ids import CONTROL_GROUP, ClusterId
from dwd.base.limits import CALL_SECONDS
from dwd.features.compliance.reports.core.reviews import Decision, Entry, Stage, decisions_when_due, finding_of
from dwd.features.compliance.reports.holders import CANARY
from dwd.features.compliance.reports.reviews import Reviews
from dwd.features.compliance.settings import REVIEW_INTERVAL
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import CreateUser, DeleteUser
from dwd.meta.core.control.queries import GetUser
from dwd.meta.core.control.rows import Standing
from dwd.runtime.worker import Progress


class ReviewWatch:
    """It works on the leader of control, and only while a review is overdue."""

    name = "compliance.reviews"
    idle_seconds = 60.0

    def __init__(self, reviews: Reviews, meta: MetaClient, clock: Clock, cluster: ClusterId) -> None:
        self._reviews, self._meta, self._clock, self._cluster = reviews, meta, clock, cluster

    async def work(self) -> Progress:
        if self._meta.leads(CONTROL_GROUP):
            now_ms = self._clock.unix_ms()
            if any(one.stage is Stage.OPEN and one.due_unix_ms <= now_ms for one in self._reviews.known()):
                with suppress(NotFound):  # somebody has finished it just now
                    await self._reviews.expire_overdue()
        return Progress.IDLE

    async def probe(self, _scope: Scope) -> CheckFinding | None:
        interval_ms = REVIEW_INTERVAL.of(self._meta.view.topology()) * 1000
        return finding_of(self._reviews.known(), interval_ms=interval_ms, now_ms=self._clock.unix_ms())

    async def self_test(self, _scope: Scope) -> str:
        """The canary is a user without keys. Its name is this cluster's own, because regions share their users."""
        name = f"{CANARY}{self._cluster}"
        canary = Entry(holder=f"user/{name}", rights=())
        try:
            with suppress(AlreadyExists):  # an earlier self-test was broken off
                await self._meta.control(CreateUser(name=name, admin=False), deadline=self._deadline())
            if decisions_when_due([canary], [canary])[canary.holder][0] is Decision.EXPIRING:
                await self._reviews.holders.end(canary)
            user = (await self._meta.read(GetUser(name=name), deadline=self._deadline())).user
        finally:
            with suppress(NotFound):
                await self._meta.control(DeleteUser(name=name), deadline=self._deadline())
        if user is None or user.standing is Standing.ENABLED:
            raise NotRefused("review.not_refused", "a user whom nobody had attested kept its access")
        return "a canary user whom nobody had attested was disabled"

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
