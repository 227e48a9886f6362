"""Checks that devices hold the fragments that the blocks' metadata rows list, and marks absent ones as missing.

A device can return with less data, for example from an old disk image or with damaged volumes. Reads might not notice
for a long time, so each shard leader checks while it scans its rows (`dwd.blocks.healing.walker`). The check runs after
a device or node comes up, after a leader change, and daily. Repair then rebuilds what is missing. In a large shard, the
check resumes after a restart (`dwd.blocks.healing.shard_scans`).

The check uses only the devices' indexes, which a large shard goes through in their own order.
Fragments are read only to recover a block that is otherwise unreadable.
"""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

import structlog

from dwd.base.blocks import StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound, Unavailable
from dwd.base.ids import BlockId, DeviceId, GroupId, hex_id
from dwd.base.units import DAY_SECONDS
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.batch import update_rows
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.salvage import Salvager
from dwd.blocks.placement.topology import DeviceHealth, DeviceView, Topology
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.commands import UpdateBlock
from dwd.meta.core.shard.rows import OwnedBlock

ASK_SECONDS = 10.0
AGAIN_SECONDS = 30.0
"""The longest delay before retrying a device that did not respond. The delay grows with the time of its silence."""
FIRST_AGAIN_SECONDS = 0.5

_log = structlog.get_logger("dwd.blocks")


class Presence:
    def __init__(
        self,
        *,
        recount: Recount,
        catalogue: BlockCatalogue,
        topology: Topology,
        clock: Clock,
        salvager: Salvager | None = None,
    ) -> None:
        self._salvager = salvager
        self._recount, self._catalogue, self._topology, self._clock = recount, catalogue, topology, clock
        self._last_checks: dict[GroupId, dict[DeviceId, tuple[int, float]]] = {}
        """For each device, when it came up (Unix milliseconds) and when it was last checked (monotonic seconds)."""
        self._retry_at: dict[DeviceId, float] = {}
        self._silent_since: dict[DeviceId, tuple[int, float]] = {}
        """For each device that does not respond, when it came up and when it first failed to respond."""

    def keep(self, groups: Iterable[GroupId]) -> None:
        """Drops the recorded checks of all shards except `groups`."""
        self._last_checks = {group: self._last_checks.get(group, {}) for group in groups}

    def due(self, group: GroupId) -> dict[DeviceId, int]:
        """Returns the devices that are due for a check, with the time when each came up."""
        checks, now = self._last_checks.get(group, {}), self._clock.monotonic()

        def is_checked(device: DeviceId, changed_ms: int) -> bool:
            last_check = checks.get(device)
            return last_check is not None and last_check[0] == changed_ms and now - last_check[1] < DAY_SECONDS

        return {
            view.device: view.changed_ms
            for view in self._topology.devices().values()
            if view.health is DeviceHealth.UP
            and not is_checked(view.device, view.changed_ms)
            and (self._retry_at.get(view.device, now) <= now or self._has_returned(view))
        }

    def _has_returned(self, view: DeviceView) -> bool:
        """Returns whether the device has come up again since it failed to respond."""
        return view.device in self._silent_since and self._silent_since[view.device][0] != view.changed_ms

    def list_unchecked(self, group: GroupId) -> dict[DeviceId, int]:
        """Returns the devices that no scan has checked since they came up, whether or not they are due."""
        checks, views = self._last_checks.get(group, {}), self._topology.devices().values()
        return {v.device: v.changed_ms for v in views if v.device not in checks or checks[v.device][0] != v.changed_ms}

    def seconds_to_retry(self) -> float:
        """Returns how long it is until a device that did not answer is asked again."""
        now = self._clock.monotonic()
        if any(map(self.due, self._last_checks)):
            return 0.0
        return min((due_at - now for due_at in self._retry_at.values() if due_at > now), default=math.inf)

    def asked(self, group: GroupId, devices: Mapping[DeviceId, int], *, age_seconds: float = 0.0) -> None:
        """Records that all of the shard's blocks were checked against these devices `age_seconds` ago."""
        checked_at = self._clock.monotonic() - age_seconds
        self._last_checks.setdefault(group, {}).update(
            {device: (up_ms, checked_at) for device, up_ms in devices.items()}
        )

    async def check(self, group: GroupId, page: Sequence[OwnedBlock], devices: dict[DeviceId, int]) -> list[OwnedBlock]:
        """Checks that `devices` hold their fragments of the blocks in `page`, and marks absent fragments as missing.

        Returns the blocks whose metadata rows were changed. Removes unresponsive devices from `devices`.
        """
        changed = {owned.stored.block: owned for owned in await self._mark_missing(group, page, devices)}
        if self._salvager is not None:
            rows = [changed.get(owned.stored.block, owned) for owned in page]
            salvaged, retry = await self._salvager.salvage(group, rows)
            changed.update((owned.stored.block, owned) for owned in salvaged)
            for device in retry:
                self._schedule_retry(group, device, devices, AGAIN_SECONDS)
        return list(changed.values())

    async def find_doubtful(
        self, group: GroupId, expected: Mapping[DeviceId, bytes], devices: dict[DeviceId, int]
    ) -> set[BlockId]:
        """Returns the blocks that need `check`, because a device lacks one of the `expected` keys (`encode_keys`).

        Removes unresponsive devices from `devices`.
        """
        absent = await self._recount.list_absent(expected, deadline=self._clock.monotonic() + ASK_SECONDS)
        self._record_answers(group, absent, devices)
        return {key.block for keys in absent.values() for key in keys or ()}

    def count_misses(self, page: Sequence[OwnedBlock], changed: Sequence[OwnedBlock]) -> Counter[DeviceId]:
        """Counts, by device, the fragments that `check` found absent. `changed` is what it returned for `page`."""
        missing = {owned.stored.block: owned.stored.missing for owned in changed}
        return Counter(
            device
            for owned in page
            if owned.stored.block in missing
            for index, device in locate_fragments(self._topology, owned.stored).items()
            if index in missing[owned.stored.block]
        )

    def _schedule_retry(self, group: GroupId, device: DeviceId, asking: dict[DeviceId, int], seconds: float) -> None:
        asking.pop(device, None)
        self._last_checks.get(group, {}).pop(device, None)
        self._retry_at[device] = self._clock.monotonic() + seconds

    def _record_silence(self, device: DeviceId, up_ms: int) -> float:
        """Returns the delay before the device is asked again. It is short at first, since the device may be opening."""
        now = self._clock.monotonic()
        if device not in self._silent_since or self._silent_since[device][0] != up_ms:
            self._silent_since[device] = up_ms, now
        return min(AGAIN_SECONDS, FIRST_AGAIN_SECONDS + (now - self._silent_since[device][1]) / 2)

    async def _mark_missing(
        self, group: GroupId, page: Sequence[OwnedBlock], devices: dict[DeviceId, int]
    ) -> list[OwnedBlock]:
        if not devices:
            return []
        places = [self._locate_on_devices(owned, devices) for owned in page]
        expected: dict[DeviceId, list[BlockId]] = {}
        for owned, holders in zip(page, places, strict=True):
            for device in set(holders.values()):
                expected.setdefault(device, []).append(owned.stored.block)
        held = await self._recount.ask(expected, verify=False, deadline=self._clock.monotonic() + ASK_SECONDS)
        self._record_answers(group, held, devices)
        degraded, lacking = [], set[DeviceId]()
        for owned, holders in zip(page, places, strict=True):
            missing = [
                index
                for index, device in holders.items()
                if (answer := held.get(device)) is not None and (owned.stored.block, index) not in answer
            ]
            if missing:
                lacking.update(holders[index] for index in missing)
                degraded.append((owned, mark_fragments_missing(owned.stored, missing)))
        if degraded:
            first, names = degraded[0][1].block.hex(), sorted(map(hex_id, lacking))
            _log.warning(
                "fragments are missing from their devices",
                block=first,
                blocks=len(degraded),
                devices=names,
                hint="see `dwctl heal status`",
            )
        return await self._commit_missing(group, degraded)

    def _record_answers(self, group: GroupId, answers: Mapping[DeviceId, object], devices: dict[DeviceId, int]) -> None:
        for device, answer in answers.items():
            if answer is None:
                up_ms = view.changed_ms if (view := self._topology.devices().get(device)) else 0
                self._schedule_retry(group, device, devices, self._record_silence(device, up_ms))
            elif self._silent_since.pop(device, None):
                self._retry_at.pop(device, None)

    def _locate_on_devices(self, owned: OwnedBlock, devices: Mapping[DeviceId, int]) -> dict[int, DeviceId]:
        """Returns the locations of the block's fragments that should be on `devices`."""
        try:
            where = locate_fragments(self._topology, owned.stored)
        except Unavailable:
            return {}
        return {index: device for index, device in where.items() if device in devices}

    async def _commit_missing(
        self, group: GroupId, degraded: Sequence[tuple[OwnedBlock, StoredBlock]]
    ) -> list[OwnedBlock]:
        """Commits the new rows, and returns the updated blocks. Blocks changed or deleted meanwhile are left out."""
        updates = [UpdateBlock(old=owned.stored, new=new) for owned, new in degraded]
        errors = await update_rows(self._catalogue, group, updates, deadline=self._clock.monotonic() + ASK_SECONDS)
        for error in errors:
            if error is not None and not isinstance(error, (NotFound, Conflict)):
                raise error
        return [
            replace(owned, stored=new) for (owned, new), error in zip(degraded, errors, strict=True) if error is None
        ]


def mark_fragments_missing(row: StoredBlock, gone: Collection[int]) -> StoredBlock:
    """Returns the row with these fragments marked as missing."""
    return replace(
        row,
        missing=tuple(sorted({*row.missing, *gone})),
        handoffs=tuple(handoff for handoff in row.handoffs if handoff.index not in gone),
    )
