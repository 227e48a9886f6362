"""A node that backs up and restores, with short ways to write and to look."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

from dwd.base.errors import NotFound, Unavailable
from dwd.base.ids import JobId
from dwd.features.backup.catalogue.entries import Policy, Repo, policies, repos
from dwd.features.backup.catalogue.lookup import require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.identities import new_identity
from dwd.features.backup.repository.repository import create_repository
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.restore.history import Proof, read_restore_record
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.shard.queries import ListVersions
from dwd.meta.core.shard.restore.commands import PlaceVersions, StageSaved
from dwd.meta.jobs.kinds import JobKind
from dwd.meta.jobs.leased import LeasedJob
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT
from dwd.objects.values import Caller, ObjectInfo
from tests.support.fakes.dr_node import DrNode, backup_kinds
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import until

OWNER = Caller(user="u", access_key="k", admin=True)


def kinds_of(parts: DrContext) -> tuple[JobKind, ...]:
    return backup_kinds(parts)


class Site:
    def __init__(self, node: DrNode) -> None:
        self.node, self.parts, self.meta = node, node.parts, node.parts.meta
        self.objects, self.shelf = node.node.service, node.node.shelf
        self.identity = new_identity()

    async def add_repository(self, path: Path, name: str = "vault") -> None:
        parts = self.parts
        await asyncio.to_thread(path.mkdir)
        made = await create_repository(
            DirectoryTarget(path), cluster=parts.cluster, recipients=[self.identity.recipient], scratch=parts.scratch
        )
        await repos(parts).put(name, Repo(location=str(path)), secret=made.key.secret)
        await policies(parts).put("all", Policy(repo=name))

    async def attach(self, owner: Site) -> None:
        kept = await require_repo(owner.parts, "vault")
        secret = repos(owner.parts).decrypt_secret(kept)
        await repos(self.parts).put("vault", replace(kept.value, read_only=True), secret=secret)

    async def put(self, key: str, data: bytes, **more: Any) -> ObjectInfo:
        more.setdefault("headers", DEFAULT)
        return await self.objects.put(OWNER, "photos", key, GivenBody(data), deadline=soon(), **more)

    async def get(self, key: str, bucket: str = "photos", **more: Any) -> bytes | None:
        try:
            opened = await self.objects.open(OWNER, bucket, key, deadline=soon(), **more)
        except NotFound:
            return None
        return b"".join([bytes(chunk) async for chunk in opened.chunks()])

    async def try_get(self, key: str, **more: Any) -> bytes | str | None:
        """Works like `get`, but returns the code of a 503."""
        try:
            return await self.get(key, **more)
        except Unavailable as error:
            return error.code

    async def delete(self, key: str) -> None:
        await self.objects.delete(OWNER, "photos", key, deadline=soon())

    async def rows(self) -> list[tuple[object, ...]]:
        found = await self.meta.list_versions(ListVersions(bucket="photos"), deadline=soon())
        return [
            (r.key, r.version, r.modified, r.etag, r.size, r.headers, r.part_count, r.marker, r.lock, r.latest)
            for r in found.versions
        ]

    async def back_up(self) -> None:
        row = await self.node.run("backup.run", policy="all")
        assert row.state is JobState.DONE, row.error

    async def plan(self, **arguments: str) -> str:
        plan, _ = await self.parts.jobs.plan("backup.restore", {"repo": "vault", **arguments}, force=False)
        return "\n".join(plan.estimates)

    async def start(self, **arguments: str) -> JobId:
        return await self.node.start("backup.restore", repo="vault", **arguments)

    async def restore(self, **arguments: str) -> Proof:
        return await self.proof(await self.start(**arguments))

    async def proof(self, job: JobId) -> Proof:
        row = await self.node.ended(job)
        assert row.state is JobState.DONE, row.error
        proof = (await read_restore_record(self.parts, job)).proof
        assert proof
        return proof

    @asynccontextmanager
    async def halted_restore(self, **arguments: str) -> AsyncIterator[JobId]:
        """Holds a restore that has looked at the shard and decided what to place, before it proposes anything."""
        reached, go_on, propose = asyncio.Event(), asyncio.Event(), LeasedJob.shard

        async def held(job: LeasedJob, group: Any, command: Any) -> Any:
            if isinstance(command, PlaceVersions | StageSaved):
                reached.set()
                await go_on.wait()
            return await propose(job, group, command)

        with patch.object(LeasedJob, "shard", held):
            job = await self.start(**arguments)
            await until(reached.is_set)
            yield job
            go_on.set()
