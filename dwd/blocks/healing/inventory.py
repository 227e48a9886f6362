"""Tracks which redundancy schemes each bucket uses, in the metadata shards that this node leads.

Each shard counts its blocks by bucket and scheme. This module reads only those counters, never individual blocks.
Blocks whose scheme is weaker than their bucket requires are *candidates* for conversion.

The counters ignore storage classes, so a candidate may be a false alarm: its storage class may allow the weaker scheme.
A background scan of the blocks finds such candidates and marks them as *exempt*.
"""

from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.healing.auto_profiles import AutoProfiles
from dwd.blocks.placement.core.profiles import Profile, parse_scheme
from dwd.blocks.placement.stored import read_block_counts
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import Holding
from dwd.runtime.passes import Passes

REST_SECONDS_PER_COUNTER = 0.005
"""The pause between two reads of a shard's counters, in seconds per counter read.

A shard with many buckets is therefore read less often.
"""

Candidate = tuple[str, str, str]
"""A possible conversion, as (bucket, current scheme, stronger scheme).

The stronger scheme is the one that the `auto` profile, which adapts redundancy to the cluster, now chooses.
"""


@dataclass(slots=True, kw_only=True)
class ShardInventory:
    """The block counts of one shard."""

    schemes: Counter[Profile] = field(default_factory=Counter)
    candidates: Counter[Candidate] = field(default_factory=Counter)
    underprotected: Counter[Candidate] = field(default_factory=Counter)
    """The number of blocks for each possible conversion, except conversions that a full scan found unnecessary."""
    unconverted_buckets: set[str] = field(default_factory=set)
    """Buckets that store single copies, although their profile has redundancy."""


@dataclass(slots=True, kw_only=True)
class _Reading:
    holdings: list[Holding]
    position: LogIndex
    rest_until: float
    revision: int = -1
    inventory: ShardInventory = field(default_factory=ShardInventory)


@frozen
class _Exemptions:
    candidates: tuple[tuple[str, ...], ...]


class Inventory:
    def __init__(self, *, meta: MetaClient, profiles: AutoProfiles, passes: Passes, clock: Clock) -> None:
        self.profiles = profiles
        self._meta, self._passes, self._clock = meta, passes, clock
        self._exempt: dict[GroupId, frozenset[tuple[str, ...]]] = {}
        self._readings: dict[GroupId, _Reading] = {}

    def retain_groups(self, groups: Collection[GroupId]) -> None:
        """Drops the state of all shards except `groups`."""
        self._readings = {group: reading for group, reading in self._readings.items() if group in groups}
        self._exempt = {group: exempt for group, exempt in self._exempt.items() if group in groups}

    def is_current(self, group: GroupId) -> bool:
        return group in self._readings and self._readings[group].position == self._meta.position(group)

    async def refresh(self, group: GroupId) -> None:
        """Reads the counters if the shard has changed. Raises Unavailable, DeadlineExceeded."""
        last, position, now = self._readings.get(group), self._meta.position(group), self._clock.monotonic()
        if group not in self._exempt:
            finding = await self._passes.read_due_finding(f"exempt-{group}", _Exemptions, 0)
            self._exempt[group] = frozenset(finding[1].candidates if finding else ())
        if last is None or (last.position != position and now >= last.rest_until):
            holdings = await read_block_counts(self._meta, group, deadline=now + CALL_SECONDS)
            rest_until = now + REST_SECONDS_PER_COUNTER * len(holdings)
            self._readings[group] = _Reading(holdings=holdings, position=position, rest_until=rest_until)

    async def save_exemptions(self, group: GroupId, candidates: frozenset[Candidate]) -> None:
        """Saves the candidates that a full scan found to need no conversion.

        The scan is then not repeated for these candidates, even after a restart.
        """
        if candidates == self._exempt[group]:
            return
        self._exempt[group], self._readings[group].revision, name = candidates, -1, f"exempt-{group}"
        while finding := await self._passes.read_due_finding(name, _Exemptions, 0):
            await self._passes.remove_finding(name, finding[0])
        with suppress(DwError):  # the pass is then repeated after a restart
            await self._passes.add_finding(name, _Exemptions(candidates=tuple(sorted(candidates))))

    def get(self, group: GroupId) -> ShardInventory:
        """Returns the shard's inventory, computed from its last counters and the current devices and policies."""
        reading = self._readings.get(group)
        if reading is None:
            return ShardInventory()
        if reading.revision != self.profiles.revision:
            reading.inventory, reading.revision = self._summarize(group, reading.holdings), self.profiles.revision
        return reading.inventory

    def _summarize(self, group: GroupId, holdings: Collection[Holding]) -> ShardInventory:
        inventory = ShardInventory()
        for holding in holdings:
            scheme = parse_scheme(holding.profile)
            inventory.schemes[scheme] += holding.blocks
            if stronger := self.profiles.find_stronger_profile(holding.bucket, scheme):
                candidate = (holding.bucket, holding.profile, stronger.scheme)
                inventory.candidates[candidate] += holding.blocks
                if candidate not in self._exempt[group]:
                    inventory.underprotected[candidate] += holding.blocks
            if not scheme.parity and self.profiles.promises_redundancy(holding.bucket):
                inventory.unconverted_buckets.add(holding.bucket)
        return inventory
