"""Records which buckets are strongly consistent across regions, and which regions vote on their writes.

This is part of the configuration that all regions share (`dwd.base.regions.FederationConfig`).
"""

from enum import IntEnum

from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId

PACTS_MAX = 100
COPIES = 2
"""The number of regions that must store a write's data before the regions vote on the write."""


class PactState(IntEnum):
    """The state of a strongly consistent bucket.

    The states occur in this order, and only ACTIVE allows client writes.
    """

    OPENING = 0
    """Strong consistency is being turned on. The regions exchange the writes that they accepted before."""
    ACTIVE = 1
    CLOSING = 2
    """Strong consistency is being turned off. The regions fetch every write that a majority has accepted."""


@frozen
class Pact:
    """The configuration of a strongly consistent bucket: which regions vote on its writes during one epoch.

    `era` identifies the epoch. It is the revision of the federation config at which the epoch began. `holders` are the
    regions that store the data, and `witnesses` only vote. The class's name is part of the wire format.

    Invariant: the voters never change within an epoch, so any two majorities share a region.
    """

    bucket: str
    identity: int
    era: int
    holders: tuple[RegionId, ...]
    witnesses: tuple[RegionId, ...] = ()
    state: PactState = PactState.OPENING

    @property
    def voters(self) -> tuple[RegionId, ...]:
        """The regions that vote."""
        return (*self.holders, *self.witnesses)

    @property
    def majority(self) -> int:
        """The number of voters that form a quorum."""
        return len(self.voters) // 2 + 1


def strong_changing_error(bucket: str) -> Unavailable:
    """Returns the error for a request that arrives while strong consistency is being turned on or off."""
    return Unavailable(
        "geo.strong_changing",
        f"consistency `strong` is being turned on or off for bucket {bucket}",
        hint=f"try again; `dwctl geo bucket {bucket}` says what that waits for",
    )


def strong_unsupported_error(bucket: str, what: str) -> InvalidArgument:
    """Returns the error for a feature, named by `what`, that a strongly consistent bucket does not support."""
    return InvalidArgument(
        "geo.level_not_offered",
        f"consistency `strong` of bucket {bucket} does not go together with {what}",
        hint=f"do without that, or choose another level: dwctl geo bucket {bucket} --consistency quorum",
    )
