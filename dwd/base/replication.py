"""Defines a bucket's cross-region replication settings.

The control Raft group, which holds cluster-wide state, stores the settings as JSON. They are replicated to every
region.
"""

import json
from dataclasses import asdict, replace
from enum import StrEnum
from functools import lru_cache

from dwd.base.errors import InvalidArgument, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.units import DAY_MS

REPLICATION = "replication"
"""The name under which a bucket's replication settings are stored among its other configurations."""
SEEDED = "seeded"
"""The name of the per-bucket record of the last completed seeding, which is the bucket's initial copy to this region.

The record is not replicated to other regions.
"""
RECENT_MS = 6 * DAY_MS
"""How long a deletion's tombstone is sure to exist: the minimum retention of 7 days, less one day for safety."""
RETURN_MS = 5 * DAY_MS
"""How long a region that was removed from a bucket can return with its copies. Tombstones are kept longer."""
_DECODED_MAX = 1_000


class Consistency(StrEnum):
    """Decides when a write is acknowledged and what a read sees."""

    EVENTUAL = "eventual"
    """Reads use the nearest copy, even if it is stale."""
    LOCAL = "local"
    """Reads see every write that their region has acknowledged."""
    QUORUM = "quorum"
    """Writes and reads go to a majority of the bucket's regions."""
    STRONG = "strong"
    """A majority of regions votes on each change.

    This level is stored in `FederationConfig.pacts`, never in `Replication.consistency`.
    """


class Strategy(StrEnum):
    """How to handle the losing write of a conflict. Its data is kept until the conflict is resolved."""

    LAST_WRITER = "last-writer"
    """The losing write is deleted after some days."""
    PRIORITY = "priority"
    """The losing write replaces the winner if its region has the higher priority."""
    MANUAL = "manual"
    """An operator resolves the conflict."""
    MERGE = "merge"
    """A webhook merges the two objects."""
    KEEP_ALL = "keep-all"
    """The losing write becomes a separate object, with a suffix on its key."""


class RpoGuard(StrEnum):
    """How writes are restricted when replication lag threatens the recovery point objective (RPO)."""

    OFF = "off"
    SLOW = "slow"
    REFUSE = "refuse"


@frozen
class Rule:
    """Replicates to `region` the objects that match `prefix` and all `tags`. `name` and `priority` have no effect."""

    region: str
    prefix: str = ""
    tags: tuple[tuple[str, str], ...] = ()
    enabled: bool = True
    name: str = ""
    priority: int = 0


@frozen
class Replication:
    """The settings of one bucket."""

    regions: tuple[str, ...] = ()
    """The names of the regions that store the bucket's objects. Empty means every region except witnesses."""
    rules: tuple[Rule, ...] = ()
    """Per-region filters. A region without a rule gets every object."""
    consistency: Consistency = Consistency.LOCAL
    strategy: Strategy = Strategy.LAST_WRITER
    hook: str = ""
    """The webhook that merges objects for Strategy.MERGE.

    It is the name of a server that was registered with `dwctl remote add`, optionally followed by a slash and a URL
    path.
    """
    conflict_keep_days: int = 7
    rpo_seconds: int = 0
    rpo_guard: RpoGuard = RpoGuard.OFF
    read_through: bool = False
    """Whether a region that lacks an object serves it by reading from another region."""
    redirect: bool = False
    """Whether a region that does not serve an S3 request redirects it (307) to a region that does."""
    added: tuple[tuple[str, int], ...] = ()
    """The regions that became full replicas through a settings change, each with the change's time in Unix ms."""
    sources: tuple[str, ...] = ()
    """The regions that were full replicas before a settings change. They may have objects that `added` regions lack."""
    moved_unix_ms: int = 0
    """When the bucket's regions or rules were last set."""
    kept: tuple[str, ...] = ()
    """The regions that an S3 request removed from the bucket. They keep their copies until an operator drops them.

    Each is stored as a disabled rule for a region that is not in `regions`, which release 1.5 can read.
    """

    def is_stored_in(self, region: Region) -> bool:
        """Returns whether the region is to hold some or all of the bucket's objects."""
        return not region.witness and (not self.regions or region.name in self.regions)

    def is_full_replica(self, region: Region) -> bool:
        """Returns whether the region is to hold every object."""
        return self.is_stored_in(region) and not self.is_filtered(region)

    def is_filtered(self, region: Region) -> bool:
        """Returns whether the rules exclude some objects from replication to the region."""
        narrow = [not rule.enabled or rule.prefix or rule.tags for rule in self.rules if rule.region == region.name]
        return bool(narrow) and all(narrow)

    def sends_key(self, region: Region, key: str) -> bool:
        """Returns whether the region's filters select every version of the key, whatever its tags."""
        own = (rule for rule in self.rules if rule.region == region.name and rule.enabled)
        return not self.is_filtered(region) or any(key.startswith(rule.prefix) and not rule.tags for rule in own)

    def encode_filters(self, region: Region) -> str:
        """Encodes the filters that select the region's objects as JSON: [[prefix, [[tag, value], ...]], ...].

        Returns "" if the region gets every object.
        """
        if not self.is_filtered(region):
            return ""
        return json.dumps(
            sorted({(rule.prefix, rule.tags) for rule in self.rules if rule.region == region.name and rule.enabled})
        )

    def compute_seeding_id(self, region: Region, identity: int) -> str:
        """Returns the name that identifies the bucket's initial copy (seeding) to the region, or "" if none is needed.

        `identity` is the bucket's creation timestamp.
        """
        joined = region.joined_unix_ms if stamp_ms(Stamp(identity)) < region.joined_unix_ms else 0
        if not (joined or self.added) or not identity or not self.is_full_replica(region):
            return ""
        return str(dict(self.added).get(region.name, joined) or "")

    def source_regions(self, federation: Federation, *, seeding: bool) -> tuple[Region, ...]:
        """Returns the regions from which the local region fetches missing objects."""
        return tuple(
            region
            for region in federation.peers()
            if region.state is not RegionState.FENCED
            and (self.is_full_replica(region) or (seeding and region.name in self.sources))
        )

    def plan_seeding(self, before: Replication, federation: Federation, now_unix_ms: int) -> Replication:
        """Returns these new settings with `added`, `sources` and `moved_unix_ms` updated for a change from `before`.

        Those fields record which regions need an initial copy of the bucket, and which regions can supply that copy.
        """
        members = federation.charter.members()
        added = {
            region.name: now_unix_ms
            for region in members
            if self.is_full_replica(region) and not before.is_full_replica(region)
        }
        after, holders = replace(self, moved_unix_ms=now_unix_ms), list(filter(before.is_full_replica, members))
        if not added and all(map(self.is_full_replica, holders)):
            removes = any(before.is_stored_in(region) and not self.is_stored_in(region) for region in members)
            return after if self.sources or removes else self
        earlier = () if added and any(map(after.can_seed_others, holders)) else before.sources
        sources = tuple(sorted({*earlier, *(region.name for region in holders)}))
        return replace(after, added=tuple(sorted((dict(before.added) | added).items())), sources=sources)

    def can_seed_others(self, region: Region) -> bool:
        """Returns whether the region has stored the bucket long enough to supply other regions' initial copies.

        The region must have been added more than RECENT_MS before the bucket's regions or rules last changed.
        """
        return dict(self.added).get(region.name, region.joined_unix_ms) + RECENT_MS < self.moved_unix_ms

    def is_established_replica(self, region: Region) -> bool:
        """Returns whether the region has been a full replica long enough that it should have all old versions."""
        return self.is_full_replica(region) and (region.name not in dict(self.added) or self.can_seed_others(region))

    def peers(self, federation: Federation) -> tuple[Region, ...]:
        """Returns the other regions to which the local region replicates the bucket's writes."""
        return tuple(region for region in federation.peers() if self.is_stored_in(region))


def parse_consistency(text: str) -> Consistency:
    """Parses a consistency level. Raises InvalidArgument geo.invalid_level."""
    name, offered = text.strip().lower(), ", ".join(Consistency)
    try:
        return Consistency(name)
    except ValueError:
        raise InvalidArgument(
            "geo.invalid_level", f"invalid consistency level {text[:32]!r}: choose from {offered}"
        ) from None


def encode_replication(replication: Replication) -> bytes:
    """Encodes the settings for storage. Returns b"" for the defaults."""
    outside = [name for name in replication.kept if replication.regions and name not in replication.regions]
    rules = (*replication.rules, *(Rule(region=name, enabled=False) for name in outside))
    stored = replace(replication, rules=rules, kept=())
    fields = {name: value for name, value in asdict(stored).items() if name != "kept"}
    return b"" if stored == Replication() else json.dumps(fields, sort_keys=True).encode()


@lru_cache(maxsize=_DECODED_MAX)
def decode_replication(document: bytes) -> Replication:
    """Decodes stored replication settings. Raises VersionRefused if this release cannot read them."""
    if not document:
        return Replication()
    try:
        fields = json.loads(document)
        rules = [Rule(**{**rule, "tags": tuple(map(tuple, rule["tags"]))}) for rule in fields["rules"]]
        outside = [rule for rule in rules if fields["regions"] and rule.region not in fields["regions"]]
        fields["rules"] = tuple(rule for rule in rules if rule not in outside)
        fields["kept"] = tuple(rule.region for rule in outside)
        fields["added"], fields["sources"] = tuple(map(tuple, fields["added"])), tuple(fields["sources"])
        converters = {"regions": tuple, "consistency": Consistency, "strategy": Strategy, "rpo_guard": RpoGuard}
        return Replication(**{**fields, **{name: convert(fields[name]) for name, convert in converters.items()}})
    except (ValueError, TypeError, KeyError) as error:
        raise VersionRefused(
            "geo.settings_unknown", "cannot read a bucket's replication settings", hint="upgrade this region"
        ) from error
