"""A node whose backups take many small steps, and a model of the objects that they must contain."""

from collections import defaultdict
from contextlib import asynccontextmanager

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.capture import spread, tree_builder
from dwd.features.backup.capture.run_job import RunKind
from dwd.features.backup.capture.scanner import SliceResult
from dwd.features.backup.capture.spread import SliceRequest, SliceServer
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.maintenance import prune_job
from dwd.features.backup.maintenance.extraction import read_plaintext
from dwd.features.backup.repository.reader import Reader
from dwd.meta.core.shard.changelog.commands import GetHolds
from dwd.meta.jobs.runner import JobRunner
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT
from tests.support.fakes.dr_node import backup_kinds, dr_node
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site

VERSIONED = "versions"


class LocalPeers:
    """Runs the slices of two other nodes in this process. Those in `down` fail after doing their work."""

    def __init__(self, parts):
        self.servers = {NodeId(node): SliceServer(parts) for node in (2, 3)}
        self.requests, self.down = [], set()

    async def scan(self, node, request):
        self.requests.append((node, request))
        result = await self.servers[node].scan(from_json(SliceRequest, to_json(request)))
        if node in self.down:
            raise Unavailable("rpc.unavailable", "the node is down")
        return from_json(SliceResult, to_json(result))


class Store(Site):
    """`model` maps each bucket and key to the bodies of its versions, oldest first. None is a delete marker."""

    def __init__(self, node, peers):
        super().__init__(node)
        self.peers, self.model = peers, {}

    async def set_policy(self, **settings):
        await policies(self.parts).put("all", Policy(repo="vault", urgent=True, **settings))

    async def write(self, key, body, bucket="photos"):
        """Puts an object, or deletes it if `body` is None."""
        if body is None:
            await self.objects.delete(OWNER, bucket, key, deadline=soon())
        else:
            await self.objects.put(OWNER, bucket, key, GivenBody(body), headers=DEFAULT, deadline=soon())
        if bucket == VERSIONED:
            self.model[bucket, key] = (*self.model.get((bucket, key), ()), body)
        elif body is None:
            self.model.pop((bucket, key), None)
        else:
            self.model[bucket, key] = (body,)

    async def read_backup(self):
        """Returns the cut of the newest backup, and its contents in the form of `model`."""
        reader = Reader(await open_named_repo(self.parts, "vault"))
        cut = (await reader.manifests())[-1].cut
        view, contents = await reader.view_at(cut), defaultdict(tuple)
        async for version in view.versions():
            body = None if version.content.marker else b"".join([part async for part in read_plaintext(view, version)])
            contents[version.name.bucket, version.name.key] += (body,)
        return cut, dict(contents)

    async def list_holds(self):
        answers = [await self.meta.read_group(shard, GetHolds(), deadline=soon()) for shard in self.meta.shards()]
        return [row for answer in answers for row in answer.holds]


@asynccontextmanager
async def open_store(path, monkeypatch, *, nodes=1):
    """Starts a node whose backups save a checkpoint, and check their hold, after every two versions."""
    for name, value in {"CHECKPOINT_SECONDS": 0, "LOOK_SECONDS": 0.001, "ROWS_A_PAGE": 2}.items():
        monkeypatch.setattr(tree_builder, name, value)
    monkeypatch.setattr(tree_builder, "list_other_nodes", lambda _: list(peers[0].servers)[: nodes - 1])
    monkeypatch.setattr(spread, "SPREAD_SECONDS_MIN", 0)
    monkeypatch.setattr(JobRunner, "_compute_backoff", lambda *_: 0.01)
    monkeypatch.setattr(prune_job, "WAIT_SECONDS", 0.02)
    peers = []

    def build_kinds(parts):
        peers.append(LocalPeers(parts))
        return (*(kind for kind in backup_kinds(parts) if kind.name != RunKind.name), RunKind(parts, peers[0]))

    async with dr_node(path / "node", build_kinds) as node:
        store = Store(node, peers[0])
        await store.objects.create_bucket(OWNER, "photos", deadline=soon())
        await store.add_repository(path / "vault")
        await store.set_policy()
        yield store
