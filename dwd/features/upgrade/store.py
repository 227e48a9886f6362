"""Stores the cluster's upgrades, and the progress of each node, as records in the control Raft group.

    upgrade.run/NUMBER                   an `Upgrade`
    upgrade.node/NUMBER/WAY/NODE         a `NodeUpgrade`; WAY is "forth" for the upgrade, "back" for its rollback

Invariant: only the newest upgrade can be unfinished. Each new upgrade takes the next number. If two start at once, they
take the same number, and the control group rejects the second.
"""

from collections.abc import Callable
from dataclasses import replace

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound
from dwd.base.units import format_time
from dwd.features.upgrade.core.values import UPGRADES, NodeUpgrade, Phase, Stage, Upgrade, close_if_overtaken
from dwd.meta.core.control.events.commands import Cause, RecordEvent, Severity
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import RecordBackend, RecordCopy, Records, retry_on_conflict, zero_padded_name

PASSAGES = "upgrade.node"
KEPT_MAX = 20
_PHASE_TEXTS = {
    Phase.CANARY: "is testing the canary {canary}",
    Phase.ROLLING: "is rolling out",
    Phase.STOPPED: "has stopped: {reason}",
    Phase.UPGRADED: "is complete on every node",
    Phase.FINALIZING: "is being finalized",
    Phase.FINALIZED: "is finalized",
    Phase.ROLLING_BACK: "is being rolled back: {reason}",
    Phase.ROLLED_BACK: "was rolled back",
}
"""The end of the event text for entering each phase."""


class UpgradeStore:
    """A stateless store. Its async methods are linearizable, and pass on errors from Raft reads and writes."""

    def __init__(self, meta: RecordBackend, clock: Clock) -> None:
        self._clock = clock
        self._upgrades = Records(UPGRADES, Upgrade, meta=meta, clock=clock)
        self._passages = Records(PASSAGES, NodeUpgrade, meta=meta, clock=clock)

    async def history(self) -> list[Upgrade]:
        """Returns the upgrades that are kept, the oldest first."""
        return [close_if_overtaken(record.value) async for record in self._upgrades.each()]

    async def newest(self) -> Upgrade | None:
        return next(reversed(await self.history()), None)

    async def require_newest(self) -> Upgrade:
        """Returns the newest upgrade. Raises NotFound if the cluster was never upgraded."""
        if (upgrade := await self.newest()) is None:
            raise NotFound(
                "upgrade.none",
                "no upgrade has been started in this cluster",
                hint="run `dwctl upgrade plan RELEASE` to plan one",
            )
        return upgrade

    async def list_node_upgrades(self, number: int) -> list[NodeUpgrade]:
        """Returns each node's progress in upgrade `number`, by start time. Rollback entries come last."""
        return _sort_by_start([record.value async for record in self._passages.each(f"{zero_padded_name(number)}/")])

    def read_cached_history(self, copy: RecordCopy) -> list[Upgrade]:
        """Returns the upgrades from the local replica of the control group. It needs no quorum, and may be stale."""
        return [close_if_overtaken(record.value) for record in self._upgrades.read_local(copy)]

    def read_cached_node_upgrades(self, copy: RecordCopy, number: int) -> list[NodeUpgrade]:
        """Returns each node's progress in upgrade `number`, from the local replica of the control group."""
        return _sort_by_start(
            [record.value for record in self._passages.read_local(copy, f"{zero_padded_name(number)}/")]
        )

    async def open(self, job: RunningJob, upgrade: Upgrade) -> None:
        """Adds the upgrade under the next number, unless this job has already added it.

        Raises Conflict if another upgrade is unfinished.
        """

        async def attempt() -> None:
            newest = await self.newest()
            if newest is not None and newest.job == job.id:
                return
            require_closed(newest)
            now_ms, number = self._clock.unix_ms(), newest.number + 1 if newest else 1
            new = replace(upgrade, number=number, job=job.id, started_unix_ms=now_ms, phase_unix_ms=now_ms)
            await self._upgrades.put(
                zero_padded_name(number), new, expected=ABSENT, event=_build_phase_event(new), fence=job.fence
            )

        await retry_on_conflict(UPGRADES, attempt)
        await self._upgrades.trim(KEPT_MAX, details=self._passages, fence=job.fence)

    async def change(self, number: int, change: Callable[[Upgrade], Upgrade], *, fence: Fence | None) -> Upgrade:
        """Updates an upgrade by applying `change`, which may raise to abort the update.

        If the phase changes, the time and an event are recorded too. Raises Conflict unless the upgrade is the newest.
        """

        async def attempt() -> Upgrade:
            records = [record async for record in self._upgrades.each()]
            if not records or records[-1].value.number != number:
                raise Conflict(
                    "upgrade.superseded", f"upgrade {number} has already ended", hint="see `dwctl upgrade history`"
                )
            old, event = records[-1], None
            new = change(old.value)
            if new.phase is not old.value.phase:
                new = replace(new, phase_unix_ms=self._clock.unix_ms())
                event = _build_phase_event(new)
            elif new.auto_finalize_refusal and not old.value.auto_finalize_refusal:
                event = _build_refusal_event(new)
            if new != old.value:
                await self._upgrades.put(old.name, new, expected=old.revision, event=event, fence=fence)
            return new

        return await retry_on_conflict(UPGRADES, attempt)

    async def note(self, job: RunningJob, number: int, passage: NodeUpgrade) -> None:
        """Stores a node's progress. It replaces that node's previous entry for the same upgrade or rollback."""
        name = f"{zero_padded_name(number)}/{'back' if passage.back else 'forth'}/{passage.node}"
        await self._passages.put(name, passage, event=_build_node_event(number, passage), fence=job.fence)


def require_closed(upgrade: Upgrade | None) -> None:
    """Raises Conflict if the upgrade is still unfinished."""
    if upgrade is None or not upgrade.is_open:
        return
    began = f"{upgrade.by} started an upgrade to {upgrade.order.target} at {format_time(upgrade.started_unix_ms)}"
    way_out = {Phase.UPGRADED: "finalize", Phase.STOPPED: "resume"}.get(upgrade.phase)
    hint = (
        f"run `dwctl upgrade {way_out}` or `dwctl upgrade rollback` first" if way_out else "see `dwctl upgrade status`"
    )
    raise Conflict("upgrade.under_way", f"{began}, which is in phase {upgrade.phase.value!r}", hint=hint)


def _sort_by_start(passages: list[NodeUpgrade]) -> list[NodeUpgrade]:
    return sorted(passages, key=lambda passage: (passage.back, passage.began_unix_ms, passage.node))


def _build_phase_event(upgrade: Upgrade) -> RecordEvent:
    about, kind = subjects.upgrade(upgrade.number), upgrade.phase.name.lower()
    text = _PHASE_TEXTS[upgrade.phase].format(canary=upgrade.canary, reason=upgrade.reason)
    troubled = upgrade.phase in {Phase.STOPPED, Phase.ROLLING_BACK}
    return RecordEvent(
        kind=f"upgrade.{kind}",
        text=f"The upgrade from {upgrade.source} to {upgrade.order.target} {text}",
        about=(about,),
        severity=Severity.WARNING if troubled else Severity.INFO,
        key=f"{about}/{kind}/{upgrade.phase_unix_ms}",
        causes=(Cause(about=about, kinds=("upgrade.node_failed",), within_ms=60_000),) if troubled else (),
    )


def _build_refusal_event(upgrade: Upgrade) -> RecordEvent:
    about = subjects.upgrade(upgrade.number)
    return RecordEvent(
        kind="upgrade.finalize_refused",
        text=(
            f"The upgrade to {upgrade.order.target} cannot be finalized automatically: {upgrade.auto_finalize_refusal}"
        ),
        about=(about,),
        severity=Severity.WARNING,
        key=f"{about}/finalize_refused/{upgrade.phase_unix_ms}",
    )


def _build_node_event(number: int, passage: NodeUpgrade) -> RecordEvent | None:
    if passage.is_in_progress:
        return None
    failed, about = passage.stage is Stage.FAILED, subjects.upgrade(number)
    outcome = f"failed to switch to {passage.release}: {passage.reason}" if failed else f"runs {passage.release}"
    return RecordEvent(
        kind="upgrade.node_failed" if failed else "upgrade.node_switched",
        text=f"{passage.node} {outcome}",
        about=(subjects.node(passage.node), about),
        severity=Severity.WARNING if failed else Severity.INFO,
        key=f"{about}/{passage.node}/{passage.stage_unix_ms}",
    )
