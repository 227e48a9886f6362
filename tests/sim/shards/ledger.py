"""Keys that are written once, among those of the clients. No later write hides it when one of them is lost.

Listings in small pages have to show each of them once, and two webhooks have to hear of each: one from the change feed,
and one from the outbox. That one must also get the events of every key in order.
"""

import asyncio
import json
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.notifications import Rule
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.queries import ListObjects
from dwd.objects.notifications.feed_sender import FeedSender
from dwd.objects.notifications.sender import Sender
from dwd.objects.notifications.webhook import Webhook
from dwd.runtime.worker import Progress
from tests.sim.clients import BUCKET, PATIENCE_SECONDS

if TYPE_CHECKING:
    from tests.sim.shards.world import ShardWorld

WEBHOOK = Webhook(name="hook", url="")
RULES = {BUCKET: (Rule(rule_id="all", form="", webhook=WEBHOOK.name, events=("s3:ObjectCreated:*",)),)}
QUEUED = Webhook(name="queued", url="")
QUEUED_RULE = Rule(rule_id="all", form="", webhook=QUEUED.name, events=("s3:ObjectCreated:*", "s3:ObjectRemoved:*"))
PAGES = (7, 30, 1_000)
OPERATIONS_A_TURN = 3
"""The clients do so many operations for each one here."""


class Ledger:
    """It is the webhook too (`dwd.objects.notifications.webhook.Poster`)."""

    def __init__(self, world: ShardWorld) -> None:
        self._world, self._rng = world, world.workload_rng
        self._written = 0
        self.acknowledged: set[str] = set()
        self.heard: set[str] = set()
        self.sequencers: dict[str, set[str]] = {}
        """What the outbox has delivered, by key."""

    async def run(self) -> None:
        world = self._world
        async with asyncio.TaskGroup() as tasks:
            while world.busy:
                await asyncio.sleep(self._rng.uniform(0, 2 * OPERATIONS_A_TURN / world.plan.operations_per_second))
                tasks.create_task(self._act())

    async def post(self, webhook: Webhook, body: bytes) -> None:
        for told in (record["s3"]["object"] for record in json.loads(body)["Records"]):
            if webhook == WEBHOOK:
                self.heard.add(told["key"])
                continue
            known = self.sequencers.setdefault(told["key"], set())
            if told["sequencer"] not in known and told["sequencer"] < max(known, default=""):
                self._world.watch.report("outbox", f"an event of {told['key']} came after a later one")
            known.add(told["sequencer"])

    def unheard(self) -> set[str]:
        return self.acknowledged - self.heard.intersection(self.sequencers)

    async def listing(self, client: MetaClient) -> list[str]:
        """Lists the bucket page by page, and judges what it shows."""
        owed, shown, report = set(self.acknowledged), list[str](), self._world.watch.report
        limit, after = PAGES[self._rng.below(len(PAGES))], ""
        while True:
            query = ListObjects(bucket=BUCKET, after=after, limit=limit)
            page = await client.list_objects(query, deadline=self._world.loop.time() + PATIENCE_SECONDS)
            shown += [row.key for row in page.objects]
            if shown != sorted(set(shown)):
                report("listings", f"a key comes twice, or out of order: {shown}")
                return shown
            if not page.truncated:
                break
            after = page.next_after
        if missing := owed.difference(shown):
            report("listings", f"acknowledged keys are missing: {sorted(missing)}")
        return shown

    async def _act(self) -> None:
        with suppress(DwError, asyncio.CancelledError):
            await self._world.any_node().run(self._write if self._rng.below(3) else self.listing)

    async def _write(self, client: MetaClient) -> None:
        self._written += 1
        key = f"k{self._rng.below(self._world.plan.keys):02}.{self._written}"
        put = partial(PutObject, bucket=BUCKET, bucket_epoch=1, size=1, inline=b"x")
        receipt = await client.keyed(put(key=key, etag=key), deadline=self._world.loop.time() + PATIENCE_SECONDS)
        self._world.acknowledged(key, receipt.index, key)
        self.acknowledged.add(key)


class Follower:
    """A worker around the daemon's senders. It is slow, so that shards close before it has told everything."""

    name = "sim.follower"
    idle_seconds = 1.5

    def __init__(self, client: MetaClient, clock: Clock, ledger: Ledger) -> None:
        self._client = client
        self._sender = Sender(meta=client, clock=clock, poster=ledger, region="", name=QUEUED.name)
        self._feed = FeedSender(meta=client, clock=clock, poster=ledger, region="", name=WEBHOOK.name)

    async def work(self) -> Progress:
        led = [group for group in self._client.shards() if self._client.leads(group)]
        self._feed.keep(led)
        more = [await self._feed._send_page(group, WEBHOOK, RULES, {}) for group in led]
        more.append(await self._sender.send(QUEUED, {}, led, [(group, BUCKET) for group in led]))
        return Progress.BUSY if any(more) else Progress.IDLE
