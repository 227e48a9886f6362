"""Commands and queries about strong buckets. Those that name an `era` are refused with Unavailable
geo.strong_changing unless the shard has that strong-bucket config.
"""

from __future__ import annotations

from dwd.base.crdt.register import NO_DOT
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.strong.rows import Decree, KeyNews, KeyVote, NamedVote, OldDraft, PactMark, PactMarks

NEWS_MAX = 200
VOTES_MAX = 200
COUNTED_VOTES_MAX = 10_000
COUNT_VOTES_VERSION = 19


@frozen
class CastVote:
    """Promises the ballot, or accepts `decree` under it. Receipt.existed: it did; .count: the highest promise.

    `draft` is the one that the proposer wants judged. Refused: Unavailable geo.clock_ahead where that is from the
    future, geo.strong_changing where the strong-bucket config is closing.
    """

    bucket: str
    key: str
    era: int
    ballot: int
    decree: Decree | None = None
    draft: Stamp = NO_DOT


@frozen
class EnactDecree:
    """Notes that the decree was chosen, and shows it to clients. Receipt.existed: it or a later one is shown; else its
    bytes are not here.
    """

    bucket: str
    key: str
    era: int
    ballot: int
    decree: Decree


@frozen
class DropDraft:
    """Gives up a draft that was never put to the vote."""

    bucket: str
    key: str
    draft: Stamp


@frozen
class ClearNews:
    """The region shows these ballots, or later ones."""

    bucket: str
    era: int
    region: RegionId
    news: tuple[KeyNews, ...]


@frozen
class AdoptVotes:
    """Takes over what another voter has, where that is later. `region` is this one."""

    bucket: str
    era: int
    region: RegionId
    votes: tuple[NamedVote, ...]


@frozen
class MarkPact:
    """Sets the mark to the index of this command."""

    bucket: str
    era: int
    mark: PactMark


@frozen
class SweepPacts:
    """Takes away some of the rows that strong-bucket configs have left behind."""


@frozen
class GetVote(ShardQuery[KeyVote]):
    """Asks for the voter's row of a key."""

    bucket: str
    key: str
    era: int


@frozen
class VotesPage:
    """At most VOTES_MAX, by key. Only an empty page is the last."""

    votes: tuple[NamedVote, ...]


@frozen
class ListVotes(ShardQuery[VotesPage]):
    """Asks for the voter's rows."""

    bucket: str
    era: int
    after: str = ""


@frozen
class UnusedVotesPage:
    """`last` is the key to go on after, and empty at the end of the shard."""

    rows: int
    last: str


@frozen
class CountUnusedVotes(ShardQuery[UnusedVotesPage]):
    """Asks how many of the next COUNTED_VOTES_MAX rows name no object. It needs COUNT_VOTES_VERSION."""

    bucket: str
    era: int
    after: str = ""


@frozen
class GetPactMarks(ShardQuery[PactMarks]):
    """Asks what MarkPact has set."""

    bucket: str
    era: int


@frozen
class Footing:
    """What a proposer starts from: the object that is shown here, as a decree, and the log index of its row."""

    shown: Decree
    changed: int
    promised: int
    has_draft: bool
    draft_etag: str | None
    """None for a deletion."""


@frozen
class GetFooting(ShardQuery[Footing]):
    """Asks for the footing of a key, and for one of its drafts."""

    bucket: str
    key: str
    era: int
    draft: Stamp = NO_DOT


@frozen
class NewsPage:
    """At most NEWS_MAX, by key. More may follow a full page."""

    news: tuple[KeyNews, ...]


@frozen
class ListNews(ShardQuery[NewsPage]):
    """Asks what this voter has accepted, and the region is not known to show."""

    bucket: str
    era: int
    region: RegionId
    prefix: str = ""
    after: str = ""


@frozen
class SiftNews(ShardQuery[NewsPage]):
    """Asks which of these this region does not show yet."""

    bucket: str
    era: int
    news: tuple[KeyNews, ...]


@frozen
class PactChores:
    """Some old drafts of each strong-bucket config, and whether SweepPacts has work."""

    drafts: tuple[OldDraft, ...]
    sweep: bool


@frozen
class GetPactChores(ShardQuery[PactChores]):
    """Asks what is left to tidy. Drafts from `before` count as old."""

    before: Stamp


StrongKeyedCommand = CastVote | EnactDecree | DropDraft
StrongCommand = StrongKeyedCommand | ClearNews | AdoptVotes | MarkPact | SweepPacts
PactQuery = GetVote | GetFooting | ListNews | SiftNews | ListVotes | CountUnusedVotes | GetPactMarks
StrongQuery = PactQuery | GetPactChores
