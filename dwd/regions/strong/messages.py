"""Defines the requests that regions exchange about strongly consistent buckets.

No request contains an object's data or headers.
"""

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import RegionId
from dwd.meta.core.shard.strong.commands import CastVote, EnactDecree, GetVote, ListNews, ListVotes, NewsPage, VotesPage
from dwd.meta.core.shard.strong.rows import KeyNews, KeyVote
from dwd.regions.membership.ports import Ask


@frozen
class VoterReply:
    """A voter's reply to a Paxos request.

    After a promise, `vote` holds the voter's whole state for the key. Otherwise, only its `promised` field is set.
    """

    granted: bool
    vote: KeyVote = field(default_factory=KeyVote)


@frozen
class AskVote(Ask[KeyVote]):
    """Reads a voter's Paxos state for a key."""

    query: GetVote


@frozen
class AskToVote(Ask[VoterReply]):
    """A Paxos prepare or accept request."""

    command: CastVote


@frozen
class AskToEnact(Ask[VoterReply]):
    """Announces a chosen value."""

    command: EnactDecree


@frozen
class AskNews(Ask[NewsPage]):
    """Asks a region for a page of the keys whose latest changes the caller may lack, from all its shards.

    `shown` lists changes that the caller has already applied. The region first marks them as applied, so the
    page omits them.
    """

    query: ListNews
    shown: tuple[KeyNews, ...] = ()


@frozen
class PactReadiness:
    """A region's reply on whether it is ready to vote for a strong bucket, or to move its config to the next state.

    `obstacle` says why it is not ready, and is empty if it is.
    """

    obstacle: str


@frozen
class AskPactReadiness(Ask[PactReadiness]):
    """Asks a region to apply the encoded federation config, `charter`, to its shards.

    `era`, if given, identifies the config of one strongly consistent bucket. The region then also reports whether it is
    ready for the next step of turning strong consistency on or off for that bucket.
    """

    charter: bytes
    era: int = 0


@frozen
class AskMemory(Ask[PactReadiness]):
    """Asks whether a region has lost its Paxos votes, and still has to recover them from the other voters.

    `without` lists the voters that an operator allows the region to skip during that recovery.
    """

    bucket: str
    era: int
    without: tuple[RegionId, ...] = ()


@frozen
class AskToRecount(Ask[VoterReply]):
    """Asks a region to restart the Paxos rounds that it is running, and to discard the replies collected so far.

    The caller may have forgotten how it voted, so its earlier replies must not count toward a majority.
    """

    bucket: str
    era: int


@frozen
class AskVotes(Ask[VotesPage]):
    """Asks for a page of a voter's Paxos state from all shards. A voter answers even while it recovers lost votes."""

    query: ListVotes
