"""Updates this region with the values that Paxos has chosen, so that its shards can serve linearizable reads.

Invariant: a shard exposes only chosen values, and never replaces one with an older one. A request first applies the
latest chosen value and then reads the shard. So what it reads was current at some moment during the request.
"""

from collections.abc import Sequence
from dataclasses import replace

import structlog

from dwd.base.errors import Unavailable
from dwd.base.regions import Region
from dwd.base.strong_buckets import Pact, PactState
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.strong.commands import NEWS_MAX, ListNews, SiftNews
from dwd.meta.core.shard.strong.rows import KeyNews
from dwd.regions.strong.messages import AskNews
from dwd.regions.strong.payload_transfer import PayloadTransfer
from dwd.regions.strong.proposer import Proposer
from dwd.regions.strong.quorum_client import QuorumClient
from dwd.regions.strong.voter import group_by_shard, merge_pages
from dwd.runtime.concurrency import for_each_concurrent

KEYS_AT_ONCE = 8
AWAY_KEYS_MAX = 64
"""The number of keys with unreachable data that a listing tolerates before it fails."""

_log = structlog.get_logger("dwd.strong")


class StrongReader:
    """Brings local keys of strong buckets up to date before they are read. Implements `StrongReads`."""

    def __init__(
        self, *, meta: MetaClient, quorums: QuorumClient, proposer: Proposer, payloads: PayloadTransfer
    ) -> None:
        self._meta, self._quorums, self._proposer, self._payloads = meta, quorums, proposer, payloads

    async def settle(self, pact: Pact, key: str, *, ballot_min: int = 0, deadline: float) -> None:
        """Applies the key's chosen value locally, so that a local read is linearizable."""
        if await self._is_awaiting_this_region(pact):
            return
        chosen = await self._proposer.read_chosen(pact, key, ballot_min=ballot_min, deadline=deadline)
        if chosen is not None and await self._find_unapplied(pact, [KeyNews(key=key, ballot=chosen.ballot)], deadline):
            await self._payloads.show(pact, chosen, deadline=deadline)

    async def settle_range(self, pact: Pact, prefix: str, after: str, *, deadline: float) -> dict[str, Unavailable]:
        """Applies the chosen values of a key range locally. Returns an error for each key whose data is unreachable."""
        unavailable: dict[str, Unavailable] = {}

        async def apply_key(key: str) -> None:
            try:
                await self.settle(pact, key, deadline=deadline)
            except Unavailable as error:
                if error.code != "geo.bytes_away" or len(unavailable) >= AWAY_KEYS_MAX:
                    raise
                unavailable[key] = error

        if await self._is_awaiting_this_region(pact):
            return unavailable
        query = replace(self._build_changes_query(pact, after), prefix=prefix)
        while True:
            pages = await self._quorums.ask_majority(pact, AskNews(query=query), deadline=deadline)
            # Only this region knows which values it once applied and has since lost.
            pages.append(await self._quorums.ask(AskNews(query=query), self._quorums.federation().own))
            changes = merge_pages(change for page in pages for change in page.news)
            keys = [change.key for change in await self._find_unapplied(pact, changes, deadline)]
            at_once = min(len(keys), KEYS_AT_ONCE)
            await for_each_concurrent(keys, apply_key, at_once=at_once)
            if len(changes) < NEWS_MAX:
                return unavailable
            query = replace(query, after=changes[-1].key)

    async def catch_up(self, pact: Pact, voter: Region, after: str, *, deadline: float) -> tuple[str, bool]:
        """Fetches a page of changed keys from the voter, applies their chosen values locally, and acknowledges them.

        Keys whose data is unreachable stay pending. Returns the next cursor (empty after the last page), and whether
        the voter now has no changes past `after`.
        """
        request = AskNews(query=self._build_changes_query(pact, after))
        changes = (await self._quorums.ask(request, voter)).news
        if not changes:
            return "", True
        applied = list(changes)

        async def apply_change(change: KeyNews) -> None:
            try:
                await self.settle(pact, change.key, ballot_min=change.ballot, deadline=deadline)
            except Unavailable as error:
                if error.code != "geo.bytes_away":
                    raise
                if error.fields["lost"] and pact.state is PactState.CLOSING:
                    _log.error("a write was lost with the removed regions", bucket=pact.bucket, key=change.key)
                else:
                    applied.remove(change)

        await for_each_concurrent(
            await self._find_unapplied(pact, changes, deadline), apply_change, at_once=KEYS_AT_ONCE
        )
        remaining = await self._quorums.ask(replace(request, shown=tuple(applied)), voter)
        return changes[-1].key if len(changes) == NEWS_MAX else "", not remaining.news

    async def _is_awaiting_this_region(self, pact: Pact) -> bool:
        """Returns whether strong consistency is still being enabled, and this region is not yet ready for it.

        Strong consistency starts only once every region is ready. Until then no region can have made a strongly
        consistent write, so there is nothing to apply.
        """
        return pact.state is PactState.OPENING and not await self._quorums.has_initial_data(pact)

    async def _find_unapplied(self, pact: Pact, news: Sequence[KeyNews], deadline: float) -> list[KeyNews]:
        unapplied: list[KeyNews] = []
        for group, batch in group_by_shard(self._meta, pact.bucket, news).items():
            query = SiftNews(bucket=pact.bucket, era=pact.era, news=tuple(batch))
            unapplied += (await self._meta.read_group(group, query, deadline=deadline)).news
        return unapplied

    def _build_changes_query(self, pact: Pact, after: str) -> ListNews:
        return ListNews(bucket=pact.bucket, era=pact.era, region=self._quorums.federation().own.number, after=after)
