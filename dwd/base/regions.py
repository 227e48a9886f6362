"""Regions of a federation, as every part of a node knows them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from enum import IntEnum

from dwd.base.errors import NotFound, Unavailable
from dwd.base.failovers import Failover, FailoverKind, Outcome
from dwd.base.former_paths import offer_moved_names
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId
from dwd.base.strong_buckets import Pact

REGION_CLOSED = "geo.region_closed"


class RegionState(IntEnum):
    """What a region may do."""

    ACTIVE = 0
    """It takes writes, and exchanges changes with the others."""
    PAUSED = 1
    """It takes writes, but no objects travel to it or from it."""
    DRAINING = 2
    """It takes no writes, and exchanges changes: before a planned failover, or before it leaves."""
    FENCED = 3
    """It was failed over without its consent. It takes no writes until what it had not sent is merged."""
    REMOVED = 4
    """It is refused, serves no clients, and nobody waits for it. Its number is never given again."""


@frozen
class Region:
    """One cluster of a federation."""

    number: RegionId
    name: str
    epoch: int = 1
    """Rises when the region is fenced. Whoever speaks under an older one is refused."""
    state: RegionState = RegionState.ACTIVE
    witness: bool = False
    """It votes, and stores no objects."""
    priority: int = 0
    """The higher one is preferred."""
    cluster: str = ""
    endpoints: tuple[str, ...] = ()
    authorities: str = field(default="", repr=False)
    """The certificates of its authorities, in PEM."""
    labels: tuple[str, ...] = ()
    s3_url: str = ""
    """Where its clients find S3."""
    joined_unix_ms: int = 0
    """When it was admitted; 0 for the founder. It has to be seeded with the buckets that are older."""
    token: str = ""
    """The id of the invitation that it came by."""
    successor: int = 0
    """The traffic hint: the region that its clients were sent to. It is a secondary while it has one."""
    seeding: bool = False
    """It has joined, and does not hold yet what the others had. No clients are sent there."""

    @property
    def takes_writes(self) -> bool:
        """Whether clients may write there."""
        return not self.witness and self.state in {RegionState.ACTIVE, RegionState.PAUSED}


@frozen
class Invitation:
    """What the holder of the token of this id may become."""

    token: str
    name: str
    witness: bool
    priority: int
    expires_unix_ms: int


@frozen
class FederationConfig:
    """The configuration that the regions agree on. `regions` is sorted by number, and includes removed ones."""

    identity: str
    """The id of the cluster that founded the federation, with a suffix if it did so by seceding."""
    revision: int
    regions: tuple[Region, ...] = ()
    invitations: tuple[Invitation, ...] = ()
    failovers: tuple[Failover, ...] = ()
    """The latest ones, oldest first."""
    auto_failover_seconds: int = 0
    """A region that nobody has heard for so long is failed over. 0: never."""
    roster_revision: int = 0
    """The revision that last changed who is trusted (`dwd.regions.membership.core.data_regions`)."""
    pacts: tuple[Pact, ...] = ()

    def pact_of(self, bucket: str, identity: int) -> Pact | None:
        """Returns the pact of a bucket that is strong, or about to begin or end being so."""
        return next((pact for pact in self.pacts if pact.identity == identity and pact.bucket == bucket), None)

    def strong_only_in(self, region: Region, *, but_not: Region) -> list[str]:
        """Returns the strong buckets that the region serves, and the other does not."""
        return [one.bucket for one in self.pacts if region.number in one.holders and but_not.number not in one.holders]

    def stand_ins(self, region: Region) -> list[Region]:
        """Returns the regions that could take the clients of this one, the best first."""
        others = [one for one in self.regions if one.takes_writes and one.number != region.number]
        return sorted(
            others,
            key=lambda one: (
                one.seeding,
                one.number != region.successor,
                one.state,
                len(self.strong_only_in(region, but_not=one)),
                bool(one.successor),
                -one.priority,
            ),
        )

    def members(self) -> tuple[Region, ...]:
        """Returns the regions that were not removed."""
        return tuple(region for region in self.regions if region.state is not RegionState.REMOVED)

    def named(self, name: str) -> Region:
        """Returns the member of that name. Raises NotFound geo.no_such_region."""
        return _first((region for region in self.members() if region.name == name), name[:64])

    def numbered(self, number: int) -> Region:
        """Returns the region of that number, even a removed one. Raises NotFound geo.no_such_region."""
        return _first((region for region in self.regions if region.number == number), number)


@frozen
class Federation:
    """The federation as one of its regions knows it."""

    own: Region
    charter: FederationConfig

    def others(self) -> tuple[Region, ...]:
        """Returns the other members."""
        return tuple(region for region in self.charter.members() if region.number != self.own.number)

    def peers(self) -> tuple[Region, ...]:
        """Returns the other members that store objects."""
        return tuple(region for region in self.others() if not region.witness)

    def uncounted_fence(self) -> Failover | None:
        """Returns the failover that has fenced this region, until the region has counted what it had not sent."""
        if self.own.state is not RegionState.FENCED:
            return None
        done = (one for one in reversed(self.charter.failovers) if one.outcome is Outcome.DONE)
        last = next((one for one in done if one.source == self.own.number), None)
        return None if last is None or last.is_risk_known else last

    def is_switching(self) -> bool:
        """Returns whether a planned failover or failback has closed this region, and will open it again."""
        return self.own.state is RegionState.DRAINING and any(
            one.source == self.own.number and one.outcome is Outcome.RUNNING and one.manner is not FailoverKind.DRAIN
            for one in self.charter.failovers
        )

    def why_closed(self) -> str:
        """Returns why this region takes no writes, and where to write instead. Empty: it takes them."""
        if self.own.takes_writes:
            return ""
        state = "a witness" if self.own.witness else self.own.state.name.lower()
        instead = "".join(f"; write to region {one.name}" for one in self.charter.stand_ins(self.own)[:1])
        return f"region {self.own.name} is {state} and does not accept writes{instead}"


def region_closed(why: str) -> Unavailable:
    """Returns the refusal of a write. `why` comes from `Federation.why_closed`."""
    return Unavailable(REGION_CLOSED, why, hint="`dwctl region health` shows which regions take writes")


def _first(regions: Iterable[Region], wanted: str | int) -> Region:
    for region in regions:
        return region
    raise NotFound(
        "geo.no_such_region", f"region {wanted!r} not found", hint="run `dwctl region list` to see the regions"
    )


offer_moved_names(__name__)
