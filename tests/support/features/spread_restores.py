"""A new cluster whose restores are cut into slices of a few versions, for other nodes in the same process."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from itertools import count
from unittest.mock import AsyncMock

from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import ClusterId, NodeId
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.restore import item_step, slice_server, source, spread
from dwd.features.backup.restore import peers as peers_module
from dwd.features.backup.restore.core.projection import Machine
from dwd.features.backup.restore.core.sample import VERSION_WORK_BYTES
from dwd.features.backup.restore.item_loop import ItemLoop
from dwd.features.backup.restore.job import RestoreKind
from dwd.features.backup.restore.peers import SliceOrder, SliceStatus
from dwd.features.backup.restore.slice_server import RestoreSliceServer
from dwd.features.backup.restore.sources import Sources
from dwd.meta.core.control.job_rows import JobState, JobWish
from dwd.meta.jobs.runner import JobRunner
from tests.support.fakes.dr_node import backup_kinds, dr_node
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import Site
from tests.support.fakes.waiting import until


class LocalRestorePeers:
    """Runs the slices of three other nodes. `after_call` may raise, as a node does that fails after its work."""

    def __init__(self, parts):
        self.servers = {NodeId(node): RestoreSliceServer(Sources(parts)) for node in (2, 3, 4)}
        self.unreachable, self.rates, self.finished = set(), [], Counter()
        self.after_call = AsyncMock()

    async def probe(self, node, repo, backup):
        if node in self.unreachable:
            raise Unavailable("rpc.unavailable", "the node is down")
        await self.servers[node].probe(repo, backup)
        return Machine(id=f"machine {node}", cores=8)

    async def restore(self, node, order, bytes_per_second):
        status = await self.servers[node].restore(from_json(SliceOrder, to_json(order)), bytes_per_second)
        if order.names:
            self.rates.append(bytes_per_second)
            await self.after_call(node, order, status)
            self.finished[node, order.step_name] += status.is_done
        await asyncio.sleep(0)
        return from_json(SliceStatus, to_json(status))


@asynccontextmanager
async def open_spread_site(path, owner, monkeypatch):
    """Yields a site with the attribute `peers`. A slice has about six small versions, and a batch at most three."""
    peers = []
    for module, name, value in (
        (spread, "SLICE_BYTES_MIN", 6 * VERSION_WORK_BYTES),
        (spread, "SLICE_BYTES_MAX", 6 * VERSION_WORK_BYTES),
        (spread, "PAUSE_SECONDS_MIN", 0.01),
        (spread, "list_candidates", lambda _: list(peers[0].servers)),
        (peers_module, "list_candidates", lambda _: list(peers[0].servers)),
        (peers_module, "stores_data", lambda *_: True),
        (source, "PLACEMENTS_MAX", 3),
        (slice_server, "POLL_SECONDS", 0.02),
        (item_step, "WATCH_SECONDS", 0.02),
        (JobRunner, "_compute_backoff", lambda *_: 0.01),
    ):
        monkeypatch.setattr(module, name, value)

    def build_kinds(parts):
        peers.append(LocalRestorePeers(parts))
        others = (kind for kind in backup_kinds(parts) if kind.name != RestoreKind.name)
        return (*others, RestoreKind(Sources(parts), AsyncMock(), peers=peers[0]))

    async with dr_node(path, build_kinds, cluster=ClusterId("f" * 32)) as node:
        site = Site(node)
        site.peers = peers[0]
        await site.attach(owner)
        yield site


class Batches:
    """Records the batches of all nodes as (step, bucket, key). `before` is awaited with the job and the batch."""

    def __init__(self, monkeypatch):
        self.seen, self.before, process = [], None, ItemLoop._process_batch

        async def record(loop, batch):
            if self.before and batch:
                await self.before(loop._job, batch)
            self.seen += [(loop._job.step_name, item.bucket, item.slot.key) for item in batch]
            return await process(loop, batch)

        monkeypatch.setattr(ItemLoop, "_process_batch", record)

    def list_keys(self, step):
        return [key for name, _, key in self.seen if name == step]


def fail_periodically(new, batches, period):
    """Fails one in `period` batches and calls between nodes, 25 times at most. Returns the list of the failures."""
    calls, failures = count(1), []

    async def fail(*_):
        if len(failures) < 25 and next(calls) % period == 0:
            failures.append(1)
            raise Unavailable("rpc.unavailable", "the node is down")

    batches.before = new.peers.after_call = fail
    return failures


async def stop_at(new, batches, key, how, **arguments):
    """Ends a restore on one node before it writes this key."""
    new.peers.unreachable, reached = set(new.peers.servers), asyncio.Event()

    async def stop(job, batch):
        if batch[-1].slot.key >= key:
            await job.report(flush=True)
            reached.set()
            if how == "fail":
                raise Conflict("test.ended", "the job ends here")
            await asyncio.Event().wait()

    batches.before = stop
    job = await new.start(**arguments)
    await until(reached.is_set)
    if how == "cancel":
        await new.parts.jobs.ask(job, JobWish.CANCEL, deadline=soon())
    assert (await new.node.ended(job)).state is not JobState.DONE
    batches.before, batches.seen, new.peers.unreachable = None, [], set()
