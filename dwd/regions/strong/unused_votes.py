"""Counts and limits the Paxos state that voting regions keep for deleted keys, one database row per key.

A bucket's quota also limits the number of these rows. Otherwise a user could fill the voters' disks by creating and
deleting keys, without ever exceeding the quota.

Hazard: the rows are counted by a background scan, so a bucket can exceed its limit by the keys deleted during one scan.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from dwd.base.clock import Clock
from dwd.base.errors import PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.strong_buckets import Pact
from dwd.base.units import counted
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import NO_QUOTA, Holder
from dwd.meta.core.shard.strong.commands import CountUnusedVotes
from dwd.meta.records import Records
from dwd.regions.settings import DEFAULT_ROWS, DELETED_KEYS_MAX

_REMEDY = f"turn `strong` off and on again with `dwctl geo bucket`, or increase {DELETED_KEYS_MAX.name}"


@frozen
class Counted:
    """The number of Paxos rows for deleted keys that the last count found in one strong bucket."""

    rows: int = 0


@dataclass(slots=True, kw_only=True)
class _Pass:
    """The progress of one scan for deleted keys. `positions` holds the shards' log positions when the scan began."""

    positions: dict[GroupId, int]
    left: list[GroupId]
    after: str = ""
    rows: int = 0


class UnusedVotes:
    """Tracks the number of deleted keys in strongly consistent buckets.

    The leader of the control Raft group counts them, and every node reads the result locally.
    """

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta = meta
        self._counts = Records("strong-unused-votes", Counted, meta=meta, clock=clock)
        self._passes: dict[int, _Pass] = {}

    def get_limit_error(self, pact: Pact) -> PermissionDenied | None:
        """Returns the error for a new key if the bucket has reached its limit on deleted keys, or else None."""
        if not 0 < self._compute_limit(pact) <= self._read_row_count(pact):
            return None
        return PermissionDenied("meta.quota_exceeded", self._describe_count(pact), hint=_REMEDY)

    def iter_warnings(self) -> Iterator[str]:
        """Yields a warning for each strong bucket that has reached half of its limit on deleted keys.

        For a bucket without a limit, the threshold is half of DEFAULT_ROWS.
        """
        for pact in self._list_strong_configs():
            if 2 * self._read_row_count(pact) >= (self._compute_limit(pact) or DEFAULT_ROWS):
                yield f"{self._describe_count(pact)}: {_REMEDY}"

    async def continue_count(self, pact: Pact, deadline: float) -> None:
        """Continues counting the bucket's deleted keys, reading at most one page from each shard.

        After a count has finished, the next call starts a new count unless the shards are known to be unchanged.
        """
        meta = self._meta
        positions: dict[GroupId, int] = {group: meta.position(group) for group in meta.holders(pact.bucket)}
        state = self._passes.get(pact.era)
        if state is not None and not state.left and state.positions == positions and all(positions.values()):
            await self._store_count(pact, state.rows)
            return
        if state is None or not state.left or state.positions.keys() != positions.keys():
            state = self._passes[pact.era] = _Pass(positions=positions, left=list(positions))
        while state.left:
            query = CountUnusedVotes(bucket=pact.bucket, era=pact.era, after=state.after)
            page = await meta.read_nearby(state.left[0], query, deadline=deadline)
            state.rows, state.after = state.rows + page.rows, page.last
            if page.last:
                return
            del state.left[0]
        await self._store_count(pact, state.rows)

    async def remove_obsolete_counts(self) -> None:
        """Removes the counts that remain after strong consistency was turned off for a bucket."""
        configs = self._list_strong_configs()
        self._passes = {config.era: self._passes[config.era] for config in configs if config.era in self._passes}
        for name in {record.name for record in self._counts.read_local(self._meta.view)}.difference(
            map(_record_name, configs)
        ):
            await self._counts.remove(name)

    async def _store_count(self, pact: Pact, rows: int) -> None:
        if rows != self._read_row_count(pact):
            await self._counts.put(_record_name(pact), Counted(rows=rows))

    def _read_row_count(self, pact: Pact) -> int:
        records = self._counts.read_local(self._meta.view, _record_name(pact))
        return next((record.value.rows for record in records if record.name == _record_name(pact)), 0)

    def _describe_count(self, pact: Pact) -> str:
        limit = f", and rejects new keys at {self._compute_limit(pact)}" if self._compute_limit(pact) else ""
        return f"the strong bucket {pact.bucket} tracks {counted(self._read_row_count(pact), 'deleted key')}{limit}"

    def _compute_limit(self, pact: Pact) -> int:
        """Returns the bucket's limit on deleted keys, or 0 if neither the setting nor a quota applies."""
        view = self._meta.view
        if (limit := DELETED_KEYS_MAX.effective_value(view.topology())) or (row := view.bucket(pact.bucket)) is None:
            return limit
        holders = ((Holder.BUCKET, row.name), (Holder.USER, row.owner))
        quotas = [find(*holder) for holder in holders for find in (view.quota, view.federal_quota)]
        if all(quota == NO_QUOTA for quota in quotas):
            return 0
        return max(DEFAULT_ROWS, min((quota.objects for quota in quotas if quota.objects), default=0))

    def _list_strong_configs(self) -> tuple[Pact, ...]:
        return () if (federation := self._meta.view.federation()) is None else federation.charter.pacts


def _record_name(pact: Pact) -> str:
    return f"{pact.era}-{pact.identity}"
