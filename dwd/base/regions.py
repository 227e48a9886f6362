"""Types that describe a federation: a set of clusters, called regions, that replicate data to each other."""

from collections.abc import Iterable
from dataclasses import field
from enum import IntEnum

from dwd.base.errors import NotFound, Unavailable
from dwd.base.failovers import Failover, FailoverKind, Outcome
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId
from dwd.base.strong_buckets import Pact

REGION_CLOSED = "geo.region_closed"


class RegionState(IntEnum):
    """What a region may do."""

    ACTIVE = 0
    """Accepts writes and replicates with the other regions."""
    PAUSED = 1
    """Accepts writes, but object replication is paused in both directions."""
    DRAINING = 2
    """Rejects writes but still replicates. This precedes a planned failover or leaving the federation."""
    FENCED = 3
    """The region was forcibly failed over. It rejects writes until the other regions have its unreplicated changes."""
    REMOVED = 4
    """Serves no clients. Other regions reject it and do not wait for it. Its number is never reused."""


@frozen
class Region:
    """One cluster of a federation."""

    number: RegionId
    name: str
    epoch: int = 1
    """Increases when the region is forcibly failed over (fenced). Requests with an older epoch are rejected."""
    state: RegionState = RegionState.ACTIVE
    witness: bool = False
    """Whether the region only votes, and stores no objects."""
    priority: int = 0
    """The region's priority as a failover target, and for conflicts that are resolved by priority. Higher wins."""
    cluster: str = ""
    endpoints: tuple[str, ...] = ()
    authorities: str = field(default="", repr=False)
    """The region's CA certificates, in PEM."""
    labels: tuple[str, ...] = ()
    s3_url: str = ""
    """The region's S3 endpoint for clients."""
    joined_unix_ms: int = 0
    """When the region joined, or 0 if it founded the federation.

    The region needs an initial copy of every bucket that was created before this time.
    """
    token: str = ""
    """The ID of the invitation with which the region joined."""
    successor: int = 0
    """The region to which this region's clients were redirected. While it is set, this region is a secondary."""
    seeding: bool = False
    """The region has joined but is still copying existing data. No clients are sent there."""

    @property
    def takes_writes(self) -> bool:
        """Whether clients may write to this region."""
        return not self.witness and self.state in {RegionState.ACTIVE, RegionState.PAUSED}


@frozen
class Invitation:
    """Allows the holder of a token to join as the described region. `token` is the token's ID."""

    token: str
    name: str
    witness: bool
    priority: int
    expires_unix_ms: int


@frozen
class FederationConfig:
    """The configuration that the regions agree on.

    `regions` is sorted by number, and includes removed regions. `pacts` configures the strongly consistent buckets.
    """

    identity: str
    """The ID of the cluster that founded the federation.

    A suffix is appended to the ID if the cluster founded this federation when it left another one.
    """
    revision: int
    regions: tuple[Region, ...] = ()
    invitations: tuple[Invitation, ...] = ()
    failovers: tuple[Failover, ...] = ()
    """The most recent failovers, oldest first."""
    auto_failover_seconds: int = 0
    """A region that is unreachable for this long is failed over. 0 disables automatic failover."""
    roster_revision: int = 0
    """The last `revision` that changed which regions receive data (`dwd.regions.membership.core.data_regions`)."""
    pacts: tuple[Pact, ...] = ()
    auto_failover_lag_seconds_max: int = 0
    """A lost region is not failed over automatically if its lag was higher, or is unknown. 0 means no limit."""

    def find_strong_config(self, bucket: str, identity: int) -> Pact | None:
        """Returns the bucket's strong-consistency configuration, if that mode is on or is being turned on or off."""
        return next((pact for pact in self.pacts if pact.identity == identity and pact.bucket == bucket), None)

    def list_strong_buckets_only_in(self, region: Region, *, but_not: Region) -> list[str]:
        """Returns the strongly consistent buckets that `region` serves and `but_not` does not."""
        return [
            pact.bucket for pact in self.pacts if region.number in pact.holders and but_not.number not in pact.holders
        ]

    def rank_failover_targets(self, region: Region) -> list[Region]:
        """Returns the regions to which `region` can fail over, best first."""
        targets = [target for target in self.regions if target.takes_writes and target.number != region.number]
        return sorted(
            targets,
            key=lambda target: (
                target.seeding,
                target.number != region.successor,
                target.state,
                len(self.list_strong_buckets_only_in(region, but_not=target)),
                bool(target.successor),
                -target.priority,
            ),
        )

    def members(self) -> tuple[Region, ...]:
        """Returns the regions that were not removed."""
        return tuple(region for region in self.regions if region.state is not RegionState.REMOVED)

    def region_by_name(self, name: str) -> Region:
        """Returns the member of that name. Raises NotFound geo.no_such_region."""
        return _require_region((region for region in self.members() if region.name == name), name[:64])

    def region_by_number(self, number: int) -> Region:
        """Returns the region of that number, even a removed one. Raises NotFound geo.no_such_region."""
        return _require_region((region for region in self.regions if region.number == number), number)


@frozen
class Federation:
    """One region's view of the federation. `charter` is the configuration that all regions agree on."""

    own: Region
    charter: FederationConfig

    def other_regions(self) -> tuple[Region, ...]:
        """Returns the other members."""
        return tuple(region for region in self.charter.members() if region.number != self.own.number)

    def peers(self) -> tuple[Region, ...]:
        """Returns the other members that store objects."""
        return tuple(region for region in self.other_regions() if not region.witness)

    def find_unassessed_failover(self) -> Failover | None:
        """Returns the failover that fenced this region, if the region's unreplicated changes are not yet counted."""
        if self.own.state is not RegionState.FENCED:
            return None
        done = (failover for failover in reversed(self.charter.failovers) if failover.outcome is Outcome.DONE)
        last = next((failover for failover in done if failover.source == self.own.number), None)
        return None if last is None or last.is_risk_known else last

    def is_in_planned_failover(self) -> bool:
        """Returns whether this region temporarily rejects writes because a planned failover or failback is running."""
        return self.own.state is RegionState.DRAINING and any(
            failover.source == self.own.number
            and failover.outcome is Outcome.RUNNING
            and failover.manner is not FailoverKind.DRAIN
            for failover in self.charter.failovers
        )

    def explain_write_refusal(self) -> str:
        """Returns why this region rejects writes and where to write instead, or "" if it accepts them."""
        if self.own.takes_writes:
            return ""
        state = "a witness" if self.own.witness else self.own.state.name.lower()
        instead = "".join(
            f"; write to region {region.name}" for region in self.charter.rank_failover_targets(self.own)[:1]
        )
        return f"region {self.own.name} is {state} and does not accept writes{instead}"


def region_closed_error(why: str) -> Unavailable:
    """Returns the error for a rejected write. `why` comes from `Federation.explain_write_refusal`."""
    return Unavailable(REGION_CLOSED, why, hint="`dwctl region health` shows which regions take writes")


def _require_region(regions: Iterable[Region], wanted: str | int) -> Region:
    for region in regions:
        return region
    raise NotFound(
        "geo.no_such_region", f"region {wanted!r} not found", hint="run `dwctl region list` to see the regions"
    )
