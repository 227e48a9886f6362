"""Knows the objectives in force, and keeps the applied ones in control."""

from __future__ import annotations

from dwd.base.clock import Clock
from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.limits import CALL_SECONDS
from dwd.base.settings.declaration import TIER
from dwd.base.slo.objectives import Objective, in_force
from dwd.base.units import counted
from dwd.meta import events
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Records

_ONE = "applied"


@frozen
class Applied:
    objectives: tuple[Objective, ...]


@frozen
class Difference:
    """How the objectives in force change. Those that `changed` are as they are afterwards."""

    added: tuple[Objective, ...]
    changed: tuple[Objective, ...]
    removed: tuple[Objective, ...]


class Catalogue:
    """It holds no state. Every call raises Unavailable on a node without a copy of control."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._records = Records("slo.objectives", Applied, meta=meta, clock=clock)

    def known(self) -> tuple[Objective, ...]:
        """Returns the objectives as this node's copy of control has them."""
        view = self._meta.view
        applied = (one for kept in self._records.known(view) for one in kept.value.objectives)
        return in_force(TIER.of(view.topology()), applied)

    async def current(self) -> tuple[Objective, ...]:
        """Returns the objectives as control has them. Raises what asking raises."""
        kept = await self._records.find(_ONE)
        return in_force(TIER.of(self._meta.view.topology()), kept.value.objectives if kept else ())

    async def apply(self, objectives: tuple[Objective, ...], *, by: str, dry_run: bool) -> Difference:
        """Replaces all applied objectives. Raises NotFound for a bucket, Conflict, and what proposing raises."""
        deadline = self._clock.monotonic() + CALL_SECONDS
        for bucket in sorted({one.bucket for one in objectives if one.bucket}):
            if (await self._meta.read(GetBucket(name=bucket), deadline=deadline)).bucket is None:
                raise NotFound("slo.no_bucket", f"bucket {bucket} not found", hint="see `dwctl bucket list`")
        kept, tier = await self._records.find(_ONE), TIER.of(self._meta.view.topology())
        old = kept.value.objectives if kept else ()
        before, after = ({one.name: one for one in in_force(tier, applied)} for applied in (old, objectives))
        difference = Difference(
            added=tuple(one for name, one in after.items() if name not in before),
            changed=tuple(one for name, one in after.items() if before.get(name, one) != one),
            removed=tuple(one for name, one in before.items() if name not in after),
        )
        if not dry_run and old != objectives:
            await self._records.put(_ONE, Applied(objectives=objectives), expected=kept.revision if kept else ABSENT)
            text = f"Applied a file with {counted(len(objectives), 'objective')}"
            await events.record(self._meta, RecordEvent(kind="slo.applied", text=text, by=by), deadline=deadline)
        return difference
