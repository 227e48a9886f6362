"""Commands and queries for strong buckets, whose keys are linearizable across regions through Paxos.

A `Pact` is such a bucket's config, and `era` is that config's epoch. A `Decree` is a Paxos value, and a draft is an
undecided write. A request with an `era` that the shard lacks fails with Unavailable geo.strong_changing.
"""

from dwd.base.crdt.register import NO_DOT
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.strong.rows import Decree, KeyNews, KeyVote, NamedVote, OldDraft, PactMark, PactMarks

NEWS_MAX = 200
VOTES_MAX = 200
COUNTED_VOTES_MAX = 10_000


@frozen
class CastVote:
    """Asks the shard for a Paxos vote on a key: a prepare request, or an accept request if `decree` is set.

    `draft` identifies the pending write that the proposer wants decided. Receipt.existed says whether the vote was
    granted, and Receipt.promised_ballot is the highest promised ballot.

    Fails with Unavailable geo.clock_ahead if the draft's timestamp is too far ahead of the local clock. Fails with
    Unavailable geo.strong_changing if `draft` is set while the bucket's config is closing.
    """

    bucket: str
    key: str
    era: int
    ballot: int
    decree: Decree | None = None
    draft: Stamp = NO_DOT


@frozen
class EnactDecree:
    """Records that a Paxos value was chosen, and makes it visible to clients.

    Receipt.existed is set if this value or a later one is now visible. If it is not set, this region lacks the value's
    data.
    """

    bucket: str
    key: str
    era: int
    ballot: int
    decree: Decree


@frozen
class DropDraft:
    """Discards a pending write that was never proposed."""

    bucket: str
    key: str
    draft: Stamp


@frozen
class ClearNews:
    """Records that `region` has applied the listed Paxos ballots, or later ones for the same keys.

    The shard then deletes its pending notices of those ballots for that region.
    """

    bucket: str
    era: int
    region: RegionId
    news: tuple[KeyNews, ...]


@frozen
class AdoptVotes:
    """Copies another acceptor's votes where they are newer than the local ones. `region` is this region."""

    bucket: str
    era: int
    region: RegionId
    votes: tuple[NamedVote, ...]


@frozen
class MarkPact:
    """Sets a coordination flag (`PactMark`) of a strong bucket. The flag stores this command's log index."""

    bucket: str
    era: int
    mark: PactMark


@frozen
class SweepPacts:
    """Deletes a batch of the Paxos state that remains after a strong bucket's config has ended."""


@frozen
class GetVote(ShardQuery[KeyVote]):
    """Asks for the acceptor's state for one key."""

    bucket: str
    key: str
    era: int


@frozen
class VotesPage:
    """Up to VOTES_MAX votes in key order. Only an empty page marks the end."""

    votes: tuple[NamedVote, ...]


@frozen
class ListVotes(ShardQuery[VotesPage]):
    """Asks for a page of the acceptor's state for a bucket's keys."""

    bucket: str
    era: int
    after: str = ""


@frozen
class UnusedVotesPage:
    """The number of keys in one page that have Paxos state but no object.

    To continue, pass `last` as the query's `after`. It is empty at the end of the shard.
    """

    rows: int
    last: str


@frozen
class CountUnusedVotes(ShardQuery[UnusedVotesPage]):
    """Scans the Paxos state of up to COUNTED_VOTES_MAX keys, and counts the keys that have no object.

    Needs `gates.COUNT_VOTES`.
    """

    bucket: str
    era: int
    after: str = ""


@frozen
class GetPactMarks(ShardQuery[PactMarks]):
    """Asks when each coordination flag (`PactMark`) of a strong bucket was last set."""

    bucket: str
    era: int


@frozen
class Footing:
    """The local state of a key, which a Paxos proposer reads before it proposes a write.

    `shown` is the object that is visible in this region, expressed as a Paxos value. `changed` is the log index at
    which its row last changed.
    """

    shown: Decree
    changed: int
    promised: int
    has_draft: bool
    draft_etag: str | None
    """The draft's ETag, or None for a deletion."""


@frozen
class GetFooting(ShardQuery[Footing]):
    """Asks for the local state that a Paxos proposer needs about a key, and about its pending write `draft`."""

    bucket: str
    key: str
    era: int
    draft: Stamp = NO_DOT


@frozen
class NewsPage:
    """A page of keys in order, each with a ballot accepted for it. A page of NEWS_MAX items may be followed by more."""

    news: tuple[KeyNews, ...]


@frozen
class ListNews(ShardQuery[NewsPage]):
    """Asks for the ballots that this acceptor has accepted and that `region` may not have applied."""

    bucket: str
    era: int
    region: RegionId
    prefix: str = ""
    after: str = ""


@frozen
class SiftNews(ShardQuery[NewsPage]):
    """Asks which of the Paxos ballots in `news` this region has not applied yet."""

    bucket: str
    era: int
    news: tuple[KeyNews, ...]


@frozen
class PactChores:
    """The cleanup work for strong buckets.

    `drafts` has a few long-undecided writes of each bucket. `sweep` says whether an ended config has rows to delete.
    """

    drafts: tuple[OldDraft, ...]
    sweep: bool


@frozen
class GetPactChores(ShardQuery[PactChores]):
    """Asks for the pending cleanup of strong buckets. Drafts written before `before` count as old."""

    before: Stamp


StrongKeyedCommand = CastVote | EnactDecree | DropDraft
StrongCommand = StrongKeyedCommand | ClearNews | AdoptVotes | MarkPact | SweepPacts
PactQuery = GetVote | GetFooting | ListNews | SiftNews | ListVotes | CountUnusedVotes | GetPactMarks
StrongQuery = PactQuery | GetPactChores
