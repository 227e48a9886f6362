"""Versions of an object while gateways die, are refused, or lose answers at any step of changing them: none that was
acknowledged is lost, none that was deleted comes back.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from itertools import count

import pytest

from dwd.base.errors import OutcomeUnknown, Unavailable
from dwd.base.versions import Versioning
from dwd.objects.service import ObjectService
from dwd.objects.values import CompletedPart, CopySource, ObjectHeaders, VersionRequest
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.objects.bodies import ADMIN, BytesBody
from tests.support.objects.faults import Gateway, Harm, collect

LARGE = 20_000
"""More than rides in a command."""


@dataclass(kw_only=True)
class Entry:
    """A version as the client knows it: only what was acknowledged is `sure`. `data` None: a delete marker."""

    data: bytes | None
    null: bool
    version: str = ""
    sure: bool = False


@dataclass
class Client:
    """Makes changes until they are acknowledged, each time through another gateway."""

    node: ObjectNode
    null: bool = False
    history: list[Entry] = field(default_factory=list)
    """Oldest first."""
    harms: int = 0
    sent: int = 0

    async def insist(self, change: Callable[[ObjectService], Awaitable[None]]) -> None:
        """Make the change once for each step at which something may happen, and each harm."""
        for harm in Harm:
            for at in count():
                gateway = Gateway(self.node, harm, at)
                try:
                    await change(gateway.service)
                except Unavailable, OutcomeUnknown:
                    assert gateway.struck
                self.harms += gateway.struck
                if not gateway.struck:
                    break

    def data(self, size: int = 0) -> bytes:
        """No two versions have the same."""
        self.sent += 1
        return f"{self.sent} ".encode().ljust(size, b".")

    async def write(self, data: bytes | None, making: Callable[[], Awaitable[str]]) -> None:
        """`making` a version or a marker; returns its name."""
        entry = Entry(data=data, null=self.null)
        self.history.append(entry)
        entry.version = await making()
        entry.sure = True
        if self.null:
            self.history = [one for one in self.history if one is entry or not one.null]

    async def put(self, service: ObjectService, size: int = 0) -> None:
        data = self.data(size)

        async def making() -> str:
            body = BytesBody(data)
            return (await service.put(ADMIN, "bkt", "k", body, headers=ObjectHeaders(), deadline=soon())).version

        await self.write(data, making)

    async def put_large(self, service: ObjectService) -> None:
        await self.put(service, LARGE)

    async def upload(self, service: ObjectService) -> None:
        data = self.data(LARGE)
        place, begun = (ADMIN, "bkt", "k"), ObjectHeaders()
        upload = (await service.create_upload(*place, headers=begun, checksum_kind=None, deadline=soon())).upload_id
        part = await service.put_part(*place, upload, 1, BytesBody(data), deadline=soon())
        parts = (CompletedPart(number=1, etag=part.etag),)

        async def making() -> str:
            try:
                return (await service.complete_upload(*place, upload, parts, deadline=soon())).version
            except OutcomeUnknown:  # said once more, to a gateway that is well, it is the same object
                return (await self.node.service.complete_upload(*place, upload, parts, deadline=soon())).version

        await self.write(data, making)

    async def copy(self, service: ObjectService) -> None:
        data = self.data(LARGE)
        await self.node.service.put(ADMIN, "bkt", "source", BytesBody(data), headers=ObjectHeaders(), deadline=soon())

        async def making() -> str:
            found = CopySource(bucket="bkt", key="source")
            return (await service.copy(ADMIN, found, "bkt", "k", deadline=soon())).version

        await self.write(data, making)

    async def delete(self, service: ObjectService) -> None:
        async def making() -> str:
            return (await service.delete(ADMIN, "bkt", "k", deadline=soon())).version

        await self.write(None, making)

    async def delete_oldest(self, service: ObjectService) -> None:
        oldest = next(one for one in self.history if one.version)
        oldest.sure = False
        await service.delete_version(ADMIN, "bkt", "k", oldest.version, deadline=soon())
        self.history.remove(oldest)

    async def check(self) -> None:
        """What is there is what was acknowledged, and perhaps what was not, in order; all of it can be read."""
        page = await self.node.service.list_versions(ADMIN, VersionRequest(bucket="bkt", prefix="k"), deadline=soon())
        names = [one.object.version for one in page.versions]
        found = [None if one.marker else await self.read(one.object.version) for one in page.versions]
        known = {entry.version for entry in self.history if entry.sure}
        for entry in reversed(self.history):
            is_next = names and names[0] == entry.version if entry.sure else names and names[0] not in known
            if is_next and found[0] == entry.data:
                del names[0], found[0]
            else:
                assert not entry.sure, f"{entry} is lost"
        assert not names, "versions came back"

    async def read(self, version: str) -> bytes:
        reader = await self.node.service.open(ADMIN, "bkt", "k", version=version, deadline=soon())
        return b"".join([bytes(chunk) async for chunk in reader.chunks()])


@pytest.mark.slow
async def test_no_version_is_lost_or_comes_back_whatever_happens_to_gateways(node: ObjectNode) -> None:
    client = Client(node)
    changes = (client.put, client.put_large, client.upload, client.delete, client.copy, client.delete_oldest)
    for versioning in (Versioning.ENABLED, Versioning.SUSPENDED):
        await node.service.set_versioning(ADMIN, "bkt", versioning, deadline=soon())
        client.null = versioning is Versioning.SUSPENDED
        for change in changes:
            await client.insist(change)
            await client.check()
    assert client.harms > 50
    assert await collect(node) > 0
    await client.check()
