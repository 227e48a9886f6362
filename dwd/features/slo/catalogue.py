"""Lists the active service level objectives. Objectives that operators apply are stored in the control Raft group."""

from dwd.base.clock import Clock
from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.limits import CALL_SECONDS
from dwd.base.settings.declaration import TIER
from dwd.base.slo.objectives import Objective, effective_objectives
from dwd.base.units import counted
from dwd.meta import events
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Records

_RECORD_NAME = "applied"


@frozen
class Applied:
    objectives: tuple[Objective, ...]


@frozen
class Difference:
    """A change to the active objectives. `changed` has the new definitions."""

    added: tuple[Objective, ...]
    changed: tuple[Objective, ...]
    removed: tuple[Objective, ...]


class Catalogue:
    """Reads and replaces objectives.

    Every method raises Unavailable if this node has no copy of the control group's state.
    """

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._records = Records("slo.objectives", Applied, meta=meta, clock=clock)

    def read_local(self) -> tuple[Objective, ...]:
        """Returns the objectives from the local control group replica."""
        view = self._meta.view
        applied = (objective for record in self._records.read_local(view) for objective in record.value.objectives)
        return effective_objectives(TIER.effective_value(view.topology()), applied)

    async def read_current(self) -> tuple[Objective, ...]:
        """Reads the current objectives from the control group, and raises the errors of that read."""
        record = await self._records.find(_RECORD_NAME)
        return effective_objectives(
            TIER.effective_value(self._meta.view.topology()), record.value.objectives if record else ()
        )

    async def apply(self, objectives: tuple[Objective, ...], *, by: str, dry_run: bool) -> Difference:
        """Replaces all applied objectives. Raises NotFound for an unknown bucket, Conflict, or proposal errors."""
        deadline = self._clock.monotonic() + CALL_SECONDS
        for bucket in sorted({objective.bucket for objective in objectives if objective.bucket}):
            if (await self._meta.read(GetBucket(name=bucket), deadline=deadline)).bucket is None:
                raise NotFound("slo.no_bucket", f"bucket {bucket} not found", hint="see `dwctl bucket list`")
        record, tier = await self._records.find(_RECORD_NAME), TIER.effective_value(self._meta.view.topology())
        old = record.value.objectives if record else ()
        before, after = (
            {objective.name: objective for objective in effective_objectives(tier, applied)}
            for applied in (old, objectives)
        )
        difference = Difference(
            added=tuple(objective for name, objective in after.items() if name not in before),
            changed=tuple(objective for name, objective in after.items() if before.get(name, objective) != objective),
            removed=tuple(objective for name, objective in before.items() if name not in after),
        )
        if not dry_run and old != objectives:
            await self._records.put(
                _RECORD_NAME, Applied(objectives=objectives), expected=record.revision if record else ABSENT
            )
            text = f"Applied a file with {counted(len(objectives), 'objective')}"
            await events.record(self._meta, RecordEvent(kind="slo.applied", text=text, by=by), deadline=deadline)
        return difference
