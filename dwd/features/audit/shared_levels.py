"""Replicates each bucket's own audit level, so that a failover does not end its auditing.

Requests read the level from this region's settings. A worker keeps that setting equal to a replicated record. It
remembers what both were when it last compared them, and so knows which one an operator has changed since.

Invariants: if both have changed, the stricter level wins. Another region's level never takes a bucket below this
region's cluster-wide level.
"""

from contextlib import suppress

from dwd.base import gates
from dwd.base.errors import Conflict
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.settings.keys import split_key
from dwd.features.audit.recording.hook.levels import OBJECTS
from dwd.features.context import FeatureContext
from dwd.meta.core.control.settings.commands import ChangeSettings, GetSettingsHistory, SettingEdit
from dwd.meta.records import Records
from dwd.meta.replicated.records import RecordKind, ReplicatedRecords
from dwd.runtime.worker import UNTIL_CHANGE, Progress, Worker

COMPARED = "audit.compared_level"


@frozen
class SharedLevel:
    """The value of the setting for the bucket after which the record is named."""

    level: str = ""


@frozen
class LevelPair:
    """A bucket's level in this region's settings, and in the replicated record. Empty means that it has none."""

    local: str = ""
    shared: str = ""


def choose_stricter(*levels: str) -> str:
    return max(levels, key=lambda level: OBJECTS.parse(level) if level else -1)


SHARED = RecordKind(
    name="audit.level",
    shape=SharedLevel,
    merge=lambda earlier, later: SharedLevel(level=choose_stricter(earlier.level, later.level)),
    since=gates.SHARED_AUDIT_LEVELS,
)


def reconcile(compared: LevelPair, now: LevelPair, cluster_level: str) -> LevelPair:
    """Returns what the setting and the record must become, given what they were when they were last `compared`."""
    if now == compared or now.local == now.shared:
        return now
    is_local_stricter = choose_stricter(now.local, now.shared) == now.local
    if now.local != compared.local and (now.shared == compared.shared or is_local_stricter):
        return LevelPair(local=now.local, shared=now.local)
    return LevelPair(
        local=now.shared if choose_stricter(now.shared, cluster_level) == now.shared else "", shared=now.shared
    )


class LevelSharing:
    """A worker that runs on the control group's leader."""

    name = "audit.levels"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._meta, self._view = context, context.meta, context.meta.view
        self._shared = ReplicatedRecords(SHARED, meta=context.meta, clock=context.clock)
        self._compared = Records(COMPARED, LevelPair, meta=context.meta, clock=context.clock)

    async def work(self) -> Progress:
        if not (self._view.federation() and self._meta.leads(CONTROL_GROUP)):
            return Progress.IDLE
        if self._meta.version(CONTROL_GROUP) < SHARED.since:
            return Progress.IDLE
        scoped = (split_key(row.name) for row in self._view.topology().settings if row.name.startswith(OBJECTS.name))
        buckets = {scope.bucket for name, scope in scoped if name == OBJECTS.name and scope.bucket}
        buckets.update(SHARED.list_names(self._view))
        compared = {record.name: record.value async for record in self._compared.each()}
        for bucket in sorted(buckets.union(compared)):
            if self._read_levels(bucket) != (before := compared.get(bucket, LevelPair())):
                with suppress(Conflict):  # the change that came between wakes the worker again
                    await self._reconcile_bucket(bucket, before)
        return Progress.IDLE

    def _read_levels(self, bucket: str) -> LevelPair:
        shared = SHARED.find(self._view, bucket) or SharedLevel()
        return LevelPair(local=self._view.topology().setting(OBJECTS.key(bucket=bucket)), shared=shared.level)

    async def _reconcile_bucket(self, bucket: str, compared: LevelPair) -> None:
        """Raises Conflict if the settings change meanwhile."""
        if self._view.bucket(bucket) is None and compared == LevelPair():
            return  # its record has arrived first
        deadline = self._context.deadline()
        version = (await self._meta.read(GetSettingsHistory(version_only=True), deadline=deadline)).version
        await self._meta.refresh_view(deadline=deadline)
        now, cluster_level = self._read_levels(bucket), OBJECTS.effective_value(self._view.topology())
        wanted = (
            reconcile(compared, now, OBJECTS.kind.store(cluster_level)) if self._view.bucket(bucket) else LevelPair()
        )
        if wanted.local != now.local:
            edit = SettingEdit(key=OBJECTS.key(bucket=bucket), value=wanted.local)
            change = ChangeSettings(edits=(edit,), by=self.name, reason="set in another region", expected=version)
            await self._meta.control(change, deadline=deadline)
        if wanted.shared != now.shared:
            await self._shared.update(bucket, lambda old: _replace_level(old, now.shared, wanted.shared))
        await (self._compared.remove(bucket) if wanted == LevelPair() else self._compared.put(bucket, wanted))


def _replace_level(old: SharedLevel | None, expected: str, wanted: str) -> SharedLevel | None:
    """Returns the new record. A level that has just arrived from another region stays if it is stricter."""
    level = choose_stricter(old.level, wanted) if old and old.level != expected else wanted
    return SharedLevel(level=level) if level else None


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    return (LevelSharing(context),)
