"""This region's Paxos acceptor for strongly consistent buckets.

Any node can answer a request, because the votes are stored in the metadata shards.
"""

from collections import defaultdict
from collections.abc import Iterable

from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.base.ids import GroupId
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.regions import Region
from dwd.base.strong_buckets import Pact, strong_changing_error
from dwd.meta.client import MetaClient
from dwd.meta.codec import encode_value
from dwd.meta.core.shard.strong.commands import NEWS_MAX, VOTES_MAX, ClearNews, GetVote, NewsPage, VotesPage
from dwd.meta.core.shard.strong.rows import KeyNews, KeyVote, NamedVote, PactMark
from dwd.regions.strong.messages import (
    AskMemory,
    AskNews,
    AskToEnact,
    AskToRecount,
    AskToVote,
    AskVote,
    AskVotes,
    PactReadiness,
    VoterReply,
)
from dwd.regions.strong.quorum_client import UNFOUNDED, QuorumClient
from dwd.regions.strong.vote_recovery import VoteRecovery


class Voter:
    """Answers Paxos requests from the regions that store a strong bucket, including the local region.

    It also answers voters that are recovering lost votes.
    """

    def __init__(self, *, meta: MetaClient, quorums: QuorumClient, memory: VoteRecovery) -> None:
        self._meta, self._quorums, self._memory = meta, quorums, memory

    def serve(self) -> None:
        """Registers the request handlers."""
        self._quorums.serve(AskVote, self._report_vote)
        self._quorums.serve(AskToVote, self._vote)
        self._quorums.serve(AskToEnact, self._apply_chosen)
        self._quorums.serve(AskNews, self._list_changed_keys)
        self._quorums.serve(AskMemory, self._report_readiness)
        self._quorums.serve(AskToRecount, self._restart_paxos_rounds)
        self._quorums.serve(AskVotes, self._list_votes)

    async def _report_vote(self, asking: Region, request: AskVote) -> KeyVote:
        await self._memory.require(self._validate_request(asking, request, request.query.bucket, request.query.era))
        return await self._read_vote(request.query)

    async def _vote(self, asking: Region, request: AskToVote) -> VoterReply:
        command = request.command
        await self._memory.require(self._validate_request(asking, request, command.bucket, command.era))
        receipt = await self._meta.keyed(command, deadline=self._quorums.new_deadline())
        if command.decree is not None or not receipt.existed:
            return VoterReply(granted=receipt.existed, vote=KeyVote(promised=receipt.promised_ballot))
        vote = await self._read_vote(GetVote(bucket=command.bucket, key=command.key, era=command.era))
        return VoterReply(granted=vote.accepted < vote.promised == command.ballot, vote=vote)

    async def _apply_chosen(self, asking: Region, request: AskToEnact) -> VoterReply:
        pact = self._validate_request(asking, request, request.command.bucket, request.command.era)
        if self._quorums.federation().own.number in pact.holders:  # a write without a vote would pass for a later one
            await self._quorums.require_initial_data(pact)
        return VoterReply(
            granted=(await self._meta.keyed(request.command, deadline=self._quorums.new_deadline())).existed
        )

    async def _list_changed_keys(self, asking: Region, request: AskNews) -> NewsPage:
        query, deadline = request.query, self._quorums.new_deadline()
        await self._memory.require(self._validate_request(asking, request, query.bucket, query.era))
        for group, shown in group_by_shard(self._meta, query.bucket, request.shown).items():
            command = ClearNews(bucket=query.bucket, era=query.era, region=asking.number, news=tuple(shown))
            await self._meta.shard(group, command, deadline=deadline)
        news: list[KeyNews] = []
        for group in self._meta.holders(query.bucket):
            news += (await self._meta.read_group(group, query, deadline=deadline)).news
        return NewsPage(news=merge_pages(news))

    async def _report_readiness(self, asking: Region, request: AskMemory) -> PactReadiness:
        pact = self._validate_request(asking, request, request.bucket, request.era, witnesses=not request.without)
        self._memory.allow_skipping(pact, request.without)
        if self._quorums.federation().own.number in pact.holders and not await self._quorums.has_initial_data(pact):
            return PactReadiness(obstacle=UNFOUNDED)
        return PactReadiness(obstacle=await self._memory.find_blocker(pact))

    async def _restart_paxos_rounds(self, asking: Region, request: AskToRecount) -> VoterReply:
        pact = self._validate_request(asking, request, request.bucket, request.era, witnesses=True)
        await self._quorums.set_marker(pact, PactMark.RECOUNT)
        return VoterReply(granted=True)

    async def _list_votes(self, asking: Region, request: AskVotes) -> VotesPage:
        query, deadline = request.query, self._quorums.new_deadline()
        self._validate_request(asking, request, query.bucket, query.era, witnesses=True)
        votes: list[NamedVote] = []
        for group in self._meta.holders(query.bucket):
            votes += (await self._meta.read_group(group, query, deadline=deadline)).votes
        return VotesPage(votes=tuple(sorted(votes, key=lambda vote: vote.key)[:VOTES_MAX]))

    async def _read_vote(self, query: GetVote) -> KeyVote:
        return await self._meta.read_key(query.bucket, query.key, query, deadline=self._quorums.new_deadline())

    def _validate_request(
        self, asking: Region, request: object, bucket: str, era: int, *, witnesses: bool = False
    ) -> Pact:
        pact = next((config for config in self._quorums.federation().charter.pacts if config.era == era), None)
        if pact is None:
            raise strong_changing_error(bucket)
        if asking.number not in (pact.voters if witnesses else pact.holders):
            raise PermissionDenied("federation.witness", "only regions that store a bucket can change its objects")
        if len(encode_value(request)) > COMMAND_BYTES_MAX // 2:
            raise InvalidArgument("geo.malformed", "the request is too large for a voter")
        return pact


def group_by_shard(meta: MetaClient, bucket: str, news: Iterable[KeyNews]) -> dict[GroupId, list[KeyNews]]:
    """Groups changed keys by the local shard that owns them."""
    groups: defaultdict[GroupId, list[KeyNews]] = defaultdict(list)
    for change in news:
        groups[meta.view.group_of(bucket, change.key)].append(change)
    return groups


def merge_pages(news: Iterable[KeyNews]) -> tuple[KeyNews, ...]:
    """Merges pages that begin at the same key into one page, keeping each key's highest ballot."""
    highest = {change.key: change for change in sorted(news, key=lambda change: (change.key, change.ballot))}
    return tuple(highest.values())[:NEWS_MAX]
