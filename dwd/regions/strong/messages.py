"""What regions ask each other about strong buckets. None of it holds bytes or headers of an object."""

from __future__ import annotations

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import RegionId
from dwd.meta.core.shard.strong.commands import CastVote, EnactDecree, GetVote, ListNews, ListVotes, NewsPage, VotesPage
from dwd.meta.core.shard.strong.rows import KeyNews, KeyVote
from dwd.regions.membership.ports import Ask


@frozen
class VoterReply:
    """Whether the voter did as it was asked. `vote` is whole after a promise; else only `promised` is told."""

    granted: bool
    vote: KeyVote = field(default_factory=KeyVote)


@frozen
class AskVote(Ask[KeyVote]):
    """Asks what the voter has of a key, and changes nothing."""

    query: GetVote


@frozen
class AskToVote(Ask[VoterReply]):
    """Asks for a promise, or that a decree be accepted."""

    command: CastVote


@frozen
class AskToEnact(Ask[VoterReply]):
    """Tells of a decree that was chosen."""

    command: EnactDecree


@frozen
class AskNews(Ask[NewsPage]):
    """Asks for a page of news over all shards, after those are cleared that the asking region has `shown`."""

    query: ListNews
    shown: tuple[KeyNews, ...] = ()


@frozen
class PactReadiness:
    """What keeps the region from a strong config's next state, or from taking part in it. It is empty if ready."""

    obstacle: str


@frozen
class AskPactReadiness(Ask[PactReadiness]):
    """Has all shards of the region apply the federation config. With `era`, then asks about that strong config."""

    charter: bytes
    era: int = 0


@frozen
class AskMemory(Ask[PactReadiness]):
    """Asks what the region has yet to relearn. With `without`, an operator lets it do so without those voters."""

    bucket: str
    era: int
    without: tuple[RegionId, ...] = ()


@frozen
class AskToRecount(Ask[VoterReply]):
    """Has a holder discard the answers that it is counting, since the asking voter may have forgotten its own."""

    bucket: str
    era: int


@frozen
class AskVotes(Ask[VotesPage]):
    """Asks for a page of the voter's rows over all shards, whether or not it is sure of them."""

    query: ListVotes
