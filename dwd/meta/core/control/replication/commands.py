"""Defines the control Raft group's commands and queries about the federation, the set of cooperating regions.

Names on the wire call the federation's config the "charter". An account is the replicated state of a user, access key
or bucket. Each command is safe to send twice.
"""

from dataclasses import field
from enum import IntEnum

from dwd.base import gates
from dwd.base.crdt.notes import Notes
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.meta.core.query import Query

MERGE_BUCKETS_VERSION = gates.MERGE_BUCKETS


@frozen
class LearnCharter:
    """Stores a federation config on which the regions have agreed through Paxos, unless a later revision is stored.

    The first config starts the replication of users, keys and buckets, except in a witness region. Fails with Conflict
    federation.other.
    """

    federation: str
    own: RegionId
    witness: bool
    revision: int
    charter: bytes
    replaces: int = 0
    """The revision that must currently be stored for the command to apply, or 0 for no such condition.

    If this field is nonzero, the new config may belong to a different federation.
    """


@frozen
class VoteOnCharter:
    """Casts a Paxos vote on the federation config that follows `revision`.

    The vote is an accept if `proposal` is set, and otherwise a promise.

    It does nothing if a higher ballot was promised, or if the stored config has another revision.
    """

    revision: int
    ballot: int
    proposal: bytes = b""


@frozen
class CharterRow:
    """This region's federation config and its votes on the next one. All fields are empty outside a federation."""

    own: int = 0
    revision: int = 0
    charter: bytes = b""
    promised: int = 0
    accepted: int = 0
    proposal: bytes = b""


@frozen
class GetCharter(Query[CharterRow]):
    """Asks for the federation config."""


class AccountKind(IntEnum):
    """The kind of resource whose state is replicated between regions as an `Account`."""

    USER = 0
    KEY = 1
    BUCKET = 2


@frozen
class Account:
    """The replicated state of a user, an access key or a bucket. `identity` distinguishes buckets of the same name."""

    kind: AccountKind
    name: str
    identity: int = 0
    notes: Notes = field(repr=False)


@frozen
class MergeAccount:
    """Merges the replicated state of a user, key or bucket, and updates the local rows to match where possible.

    Fails with InvalidArgument, Busy meta.keyring_stale or Conflict federation.no_accounts.
    """

    account: Account
    box: bytes = field(default=b"", repr=False)
    """A secret encrypted with this cluster's keyring.

    For an access key it is the secret key. For a bucket that this region does not have yet, it is a new encryption key.
    """
    profile: str = ""
    """The redundancy profile to use if the merge creates a bucket in this region."""


@frozen
class ReviveBucket:
    """Undoes a bucket's deletion in all regions, because the bucket still holds objects in this region."""

    name: str
    identity: int


@frozen
class MergeBuckets:
    """Merges two buckets that have the same name.

    `identity` identifies the bucket that is merged into the other. `into` identifies the surviving bucket, which keeps
    its owner and settings.

    Fails with Conflict geo.no_clash.
    """

    name: str
    identity: int
    into: int


@frozen
class AccountsAnswer:
    """A page of accounts. `boxes[i]` is the encrypted secret of `accounts[i]` if that is an access key, else empty."""

    accounts: tuple[Account, ...]
    boxes: tuple[bytes, ...] = field(repr=False)
    until: Stamp
    more: bool


@frozen
class ListAccounts(Query[AccountsAnswer]):
    """Lists the accounts that changed after the timestamp `after`.

    If `revoked` is true, it lists only disabled or deleted users and keys. Otherwise it lists all other accounts.
    """

    after: Stamp
    revoked: bool


@frozen
class AccountsSummary:
    """A summary of a region's accounts. Two regions with the same accounts have the same `digest`.

    `unsettled` holds some of the buckets that this region still has to create or delete.
    """

    digest: bytes
    head: Stamp
    unsettled: tuple[Account, ...]


@frozen
class SumAccounts(Query[AccountsSummary]):
    """Asks for a summary of the accounts."""


@frozen
class KeepOutlook:
    """Stores this region's view of the health of all regions. Only `dwd.regions.failover` reads the bytes."""

    outlook: bytes


@frozen
class OutlookRow:
    outlook: bytes = b""


@frozen
class GetOutlook(Query[OutlookRow]):
    """Asks for the health of the regions, as KeepOutlook last stored it."""


FederationCommand = LearnCharter | VoteOnCharter | MergeAccount | ReviveBucket | MergeBuckets | KeepOutlook
FederationQuery = GetCharter | ListAccounts | SumAccounts | GetOutlook
