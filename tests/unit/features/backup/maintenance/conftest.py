"""A node with the repository `r` and the policy `p`, which takes real backups."""

import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.ids import Stamp
from dwd.features.backup.api import repositories
from dwd.features.backup.capture.archiver import Shipper
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.context import dr_context
from dwd.features.backup.core.retention import Retention
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.maintenance import prune_job
from dwd.features.backup.maintenance.extraction import current_objects, read_plaintext
from dwd.features.backup.repository.identities import new_identity
from dwd.features.backup.repository.reader import Reader
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.jobs.runner import JobRunner
from dwd.objects.bodies import GivenBody
from dwd.objects.values import ObjectHeaders
from dwd.pb.admin.v1 import repositories_pb2 as pb
from tests.support.fakes.cloud import serve_cloud
from tests.support.fakes.dr_node import DrNode, backup_kinds, dr_node
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import USER

BUCKET = "apples"


class Keep:
    """`held` is what clients were told, and `states` what that was at the stamps that can be restored."""

    def __init__(self, node: DrNode, directory: Path) -> None:
        self.node, self.parts, self.directory, self.identity = node, node.parts, directory, new_identity()
        self.held: dict[str, bytes] = {}
        self.states: dict[Stamp, dict[str, bytes]] = {}

    async def call(self, method: str, name: str = "r", **fields: Any) -> Any:
        parts = self.parts
        context: Any = FakeContext(
            components={dr_context: parts},
            meta=parts.meta,
            node=parts.node,
            cluster=parts.cluster,
            remotes=parts.remotes,
            deadline=parts.deadline,
        )
        request = getattr(pb, f"{method}Request")(name=name, **fields)
        return await getattr(repositories.RepositoriesServicer(context), method)(request, None)

    async def retain(self, *, continuous: bool = False, **rule: Any) -> None:
        self.policy = Policy(repo="r", urgent=True, continuous=continuous, retention=Retention(**rule))
        await policies(self.parts).put("p", self.policy)

    async def put(self, key: str, data: bytes | None = None, **how: Any) -> None:
        self.held[key] = data = os.urandom(20_000) if data is None else data
        objects = self.node.node.service
        await objects.put(USER, BUCKET, key, GivenBody(data), headers=ObjectHeaders(), deadline=soon(), **how)

    async def done(self, kind: str, **arguments: str) -> str:
        row = await self.node.run(kind, **arguments)
        assert row.state is JobState.DONE, row.error
        return row.result

    async def failed(self, kind: str, **arguments: str) -> str:
        row = await self.node.run(kind, repo="r", **arguments)
        assert row.state is JobState.FAILED, row.result
        return row.error

    async def back_up(self, *keys: str) -> Stamp:
        for key in keys:
            await self.put(key)
        await self.done("backup.run", policy="p")
        return await self._noted()

    async def ship(self, key: str) -> Stamp:
        await self.put(key)
        track = await policy_cursors(self.parts).find("p")
        assert track is not None
        assert track.value.last is not None
        await Shipper(self.parts, "p", self.policy, track.value).archive_changes(track.value.last.cut)
        return await self._noted()

    async def reader(self) -> Reader:
        return Reader(await open_named_repo(self.parts, "r"))

    async def restorable(self) -> list[Stamp]:
        """Returns the known stamps that the repository promises, after reading every byte of each."""
        reader = await self.reader()
        windows = await reader.list_restore_windows()
        promised = [stamp for stamp in self.states if any(one.first <= stamp <= one.last for one in windows)]
        for stamp in promised:
            view, found = await reader.view_at(stamp), {}
            assert await view.control()
            async for one in current_objects(view, Scope()):
                found[one.name.key] = b"".join([chunk async for chunk in read_plaintext(view, one)])
            assert found == self.states[stamp]
        return promised

    def files(self, folder: str) -> list[Path]:
        return sorted(one for one in (self.directory / folder).rglob("*") if one.is_file())

    async def _noted(self) -> Stamp:
        _, stamp = await (await self.reader()).latest()
        self.states[stamp] = dict(self.held)
        return stamp


def flip(file: Path) -> None:
    data = file.read_bytes()
    file.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))


@pytest.fixture
async def keep(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Keep]:
    monkeypatch.setattr(repositories, "peer_of", lambda _: "ann")
    monkeypatch.setattr(JobRunner, "_compute_backoff", lambda *_: 0.01)
    monkeypatch.setattr(prune_job, "WAIT_SECONDS", 0.02)
    async with dr_node(tmp_path / "node", backup_kinds) as node:
        made = Keep(node, tmp_path / "repo")
        await made.call("AddRepository", location=str(made.directory), recipients=[made.identity.recipient])
        await node.node.service.create_bucket(USER, BUCKET, deadline=soon())
        await made.retain(last=1)
        yield made


@pytest.fixture
async def cloud(keep, monkeypatch, request):
    """Moves the repository to the cloud. The parameter says whether that has conditional writes."""
    monkeypatch.setattr("dwd.objects.s3client.core.retry_policy.TRIES_MAX", 2)
    async with serve_cloud(monkeypatch, conditions=getattr(request, "param", False), versioned=True) as served:
        await policies(keep.parts).remove("p")
        await keep.call("RemoveRepository")
        await keep.call("AddRepository", location="cloud:far/r", recipients=[keep.identity.recipient])
        await keep.retain(last=1, continuous=True)
        yield served
