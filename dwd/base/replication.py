"""What a bucket asks of the federation. Control keeps it as a document of the bucket, which every region gets."""

from __future__ import annotations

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
"""The kind of the document."""
SEEDED = "seeded"
"""The kind of a document that stays in its region: the name of the last seeding that has ended there."""
RECENT_MS = 6 * DAY_MS
"""Deletions that are younger still have their tombstones, with a day to spare."""
_DECODED_MAX = 1_000


class Consistency(StrEnum):
    """When a write is answered, and what a read sees."""

    EVENTUAL = "eventual"
    """Reads take the nearest copy as it is."""
    LOCAL = "local"
    """Reads see every write that their region has answered."""
    QUORUM = "quorum"
    """Writes and reads go to a majority of the bucket's regions."""
    STRONG = "strong"
    """A majority of regions decides each change. The charter says which buckets are so, never their document."""


class Strategy(StrEnum):
    """What becomes of a write that lost against one which had not seen it. Its bytes are kept until that is done."""

    LAST_WRITER = "last-writer"
    """It goes after some days."""
    PRIORITY = "priority"
    """It takes the winner's place if its region has the higher priority."""
    MANUAL = "manual"
    """It waits for an operator."""
    MERGE = "merge"
    """A webhook makes one object of both."""
    KEEP_ALL = "keep-all"
    """It becomes an object of its own, whose key has a suffix."""


class RpoGuard(StrEnum):
    """What becomes of writes when lag threatens the recovery point objective."""

    OFF = "off"
    SLOW = "slow"
    REFUSE = "refuse"


@frozen
class Rule:
    """Has a region get the objects that have the prefix and all of the tags. Name and priority are only kept."""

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
    """The regions that hold its objects, by name. Empty: all but witnesses."""
    rules: tuple[Rule, ...] = ()
    """What some of those regions get. One that no rule names gets everything."""
    consistency: Consistency = Consistency.LOCAL
    strategy: Strategy = Strategy.LAST_WRITER
    hook: str = ""
    """The webhook of Strategy.MERGE, as REMOTE or REMOTE/PATH."""
    conflict_keep_days: int = 7
    rpo_seconds: int = 0
    rpo_guard: RpoGuard = RpoGuard.OFF
    read_through: bool = False
    """A region that lacks an object serves it from one that has it."""
    redirect: bool = False
    """A region that does not serve a request of S3 answers 307, and names one that does."""
    added: tuple[tuple[str, int], ...] = ()
    """The regions that came to hold all of it by a change of these settings, each with the Unix ms of that."""
    sources: tuple[str, ...] = ()
    """The regions that held all of it before, and may have objects that the added ones lack."""
    moved_unix_ms: int = 0
    """When its regions or rules were last set."""

    def holds(self, region: Region) -> bool:
        """Returns whether the region is to hold some or all of the bucket's objects."""
        return not region.witness and (not self.regions or region.name in self.regions)

    def holds_all(self, region: Region) -> bool:
        """Returns whether the region is to hold every object."""
        return self.holds(region) and not self.is_filtered(region)

    def is_filtered(self, region: Region) -> bool:
        """Returns whether rules leave objects out for the region."""
        narrow = [not one.enabled or one.prefix or one.tags for one in self.rules if one.region == region.name]
        return bool(narrow) and all(narrow)

    def filters(self, region: Region) -> str:
        """Returns what the region gets, as JSON: [[prefix, [[tag, value], ...]], ...]. Empty: everything."""
        if not self.is_filtered(region):
            return ""
        return json.dumps(
            sorted({(one.prefix, one.tags) for one in self.rules if one.region == region.name and one.enabled})
        )

    def seeding(self, region: Region, identity: int) -> str:
        """Returns the name of the seeding by which the region gets the bucket; empty where it has always had it."""
        joined = region.joined_unix_ms if stamp_ms(Stamp(identity)) < region.joined_unix_ms else 0
        if not (joined or self.added) or not identity or not self.holds_all(region):
            return ""
        return str(dict(self.added).get(region.name, joined) or "")

    def lenders(self, federation: Federation, *, seeding: bool) -> tuple[Region, ...]:
        """Returns the other regions that are asked for what this one lacks."""
        return tuple(
            region
            for region in federation.peers()
            if region.state is not RegionState.FENCED
            and (self.holds_all(region) or (seeding and region.name in self.sources))
        )

    def succeeding(self, before: Replication, federation: Federation, now_unix_ms: int) -> Replication:
        """Returns these settings with a note of the regions that have to be seeded because they replace `before`."""
        members = federation.charter.members()
        new = {one.name: now_unix_ms for one in members if self.holds_all(one) and not before.holds_all(one)}
        after, held = replace(self, moved_unix_ms=now_unix_ms), list(filter(before.holds_all, members))
        if not new and all(map(self.holds_all, held)):
            return after if self.sources else self
        earlier = () if new and any(map(after.is_established, held)) else before.sources
        sources = tuple(sorted({*earlier, *(one.name for one in held)}))
        return replace(after, added=tuple(sorted((dict(before.added) | new).items())), sources=sources)

    def is_established(self, region: Region) -> bool:
        """Returns whether the region came so long before the last move that it is relied on to seed others."""
        return dict(self.added).get(region.name, region.joined_unix_ms) + RECENT_MS < self.moved_unix_ms

    def knows_all(self, region: Region) -> bool:
        """Returns whether the region has held everything for so long that an old version it lacks is suspect."""
        return self.holds_all(region) and (region.name not in dict(self.added) or self.is_established(region))

    def peers(self, federation: Federation) -> tuple[Region, ...]:
        """Returns the other regions that get what is written here."""
        return tuple(region for region in federation.peers() if self.holds(region))


def parse_consistency(text: str) -> Consistency:
    """Raises InvalidArgument geo.invalid_level."""
    name, offered = text.strip().lower(), ", ".join(Consistency)
    try:
        return Consistency(name)
    except ValueError:
        raise InvalidArgument(
            "geo.invalid_level", f"invalid consistency level {text[:32]!r}: choose from {offered}"
        ) from None


def encode_replication(replication: Replication) -> bytes:
    """Returns the document, which is empty for the defaults."""
    return b"" if replication == Replication() else json.dumps(asdict(replication), sort_keys=True).encode()


@lru_cache(maxsize=_DECODED_MAX)
def decode_replication(document: bytes) -> Replication:
    """Raises VersionRefused for a document that this release cannot read."""
    if not document:
        return Replication()
    try:
        said = json.loads(document)
        said["rules"] = tuple(Rule(**{**one, "tags": tuple(map(tuple, one["tags"]))}) for one in said["rules"])
        said["added"], said["sources"] = tuple(map(tuple, said["added"])), tuple(said["sources"])
        kinds = {"regions": tuple, "consistency": Consistency, "strategy": Strategy, "rpo_guard": RpoGuard}
        return Replication(**{**said, **{name: kind(said[name]) for name, kind in kinds.items()}})
    except (ValueError, TypeError, KeyError) as error:
        raise VersionRefused(
            "geo.settings_unknown", "cannot read a bucket's replication settings", hint="upgrade this region"
        ) from error
