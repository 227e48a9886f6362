"""Brings this region up to what was chosen, so that its own shards can answer a read.

Invariant: shards show only what was chosen, and never go back. So what they answer afterwards held at some moment
of the request.
"""

from __future__ import annotations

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
from dwd.regions.strong.voter import by_shard, first_page
from dwd.runtime.concurrency import for_each_concurrent

KEYS_AT_ONCE = 8
AWAY_KEYS_MAX = 64
"""A listing gives up after so many keys whose bytes cannot be fetched."""

_log = structlog.get_logger("dwd.strong")


class StrongReader:
    """Implements `StrongReads`."""

    def __init__(
        self, *, meta: MetaClient, quorums: QuorumClient, proposer: Proposer, payloads: PayloadTransfer
    ) -> None:
        self._meta, self._quorums, self._proposer, self._payloads = meta, quorums, proposer, payloads

    async def settle(self, pact: Pact, key: str, *, ballot_min: int = 0, deadline: float) -> None:
        if await self._has_not_begun(pact):
            return
        chosen = await self._proposer.current(pact, key, ballot_min=ballot_min, deadline=deadline)
        if chosen is not None and await self._unshown(pact, [KeyNews(key=key, ballot=chosen.ballot)], deadline):
            await self._payloads.show(pact, chosen, deadline=deadline)

    async def settle_range(self, pact: Pact, prefix: str, after: str, *, deadline: float) -> dict[str, Unavailable]:
        away: dict[str, Unavailable] = {}

        async def settle(key: str) -> None:
            try:
                await self.settle(pact, key, deadline=deadline)
            except Unavailable as error:
                if error.code != "geo.bytes_away" or len(away) >= AWAY_KEYS_MAX:
                    raise
                away[key] = error

        if await self._has_not_begun(pact):
            return away
        query = replace(self._query(pact, after), prefix=prefix)
        while True:
            pages = await self._quorums.majority(pact, AskNews(query=query), deadline=deadline)
            # Only this region knows what it showed once and has lost since.
            pages.append(await self._quorums.ask(AskNews(query=query), self._quorums.federation().own))
            news = first_page(one for page in pages for one in page.news)
            keys = [one.key for one in await self._unshown(pact, news, deadline)]
            at_once = min(len(keys), KEYS_AT_ONCE)
            await for_each_concurrent(keys, settle, at_once=at_once)
            if len(news) < NEWS_MAX:
                return away
            query = replace(query, after=news[-1].key)

    async def catch_up(self, pact: Pact, voter: Region, after: str, *, deadline: float) -> tuple[str, bool]:
        """Settles a page of the voter's news, and has it forget them. Keys whose bytes are away stay for later.

        Returns where the next page begins, empty after the last; and whether the voter has no news behind `after` now.
        """
        request = AskNews(query=self._query(pact, after))
        news = (await self._quorums.ask(request, voter)).news
        if not news:
            return "", True
        shown = list(news)

        async def settle(one: KeyNews) -> None:
            try:
                await self.settle(pact, one.key, ballot_min=one.ballot, deadline=deadline)
            except Unavailable as error:
                if error.code != "geo.bytes_away":
                    raise
                if error.fields["lost"] and pact.state is PactState.CLOSING:
                    _log.error("a write was lost with the removed regions", bucket=pact.bucket, key=one.key)
                else:
                    shown.remove(one)

        await for_each_concurrent(await self._unshown(pact, news, deadline), settle, at_once=KEYS_AT_ONCE)
        left = await self._quorums.ask(replace(request, shown=tuple(shown)), voter)
        return news[-1].key if len(news) == NEWS_MAX else "", not left.news

    async def _has_not_begun(self, pact: Pact) -> bool:
        """Returns whether the bucket's config still waits for this region, so that it is active nowhere."""
        return pact.state is PactState.OPENING and not await self._quorums.is_founded(pact)

    async def _unshown(self, pact: Pact, news: Sequence[KeyNews], deadline: float) -> list[KeyNews]:
        found: list[KeyNews] = []
        for group, some in by_shard(self._meta, pact.bucket, news).items():
            query = SiftNews(bucket=pact.bucket, era=pact.era, news=tuple(some))
            found += (await self._meta.read_group(group, query, deadline=deadline)).news
        return found

    def _query(self, pact: Pact, after: str) -> ListNews:
        return ListNews(bucket=pact.bucket, era=pact.era, region=self._quorums.federation().own.number, after=after)
