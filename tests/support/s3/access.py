"""An S3 gateway with several users."""

import json
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
from lxml import etree

from dwd.meta.core.control.commands import CreateUser, SetSetting
from dwd.objects.settings import CLASSIC_BUCKETS
from tests.support.fakes.gateway import OTHER_ACCESS_KEY, OTHER_SECRET_KEY, Answer, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode, object_node


@dataclass
class Door:
    """Requests of alice, who owns the buckets, of bob, and of nobody in particular."""

    gateway: Gateway
    node: ObjectNode

    async def alice(
        self, method: str, target: str, body: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> Answer:
        return await self.gateway.call(method, target, body, headers)

    async def bob(
        self, method: str, target: str, body: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> Answer:
        return await self.gateway.call(
            method, target, body, headers, access_key=OTHER_ACCESS_KEY, secret=OTHER_SECRET_KEY
        )

    async def nobody(
        self, method: str, target: str, body: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> Answer:
        lines = [f"{method} {target} HTTP/1.1", f"Host: 127.0.0.1:{self.gateway.port}", f"Content-Length: {len(body)}"]
        lines += [f"{name}: {value}" for name, value in (headers or {}).items()]
        await self.gateway.send(("\r\n".join(lines) + "\r\n\r\n").encode() + body)
        return await self.gateway.receive(method=method)

    async def classic(self) -> None:
        """Have new buckets be as S3 made them before 2023."""
        setting = SetSetting(name=CLASSIC_BUCKETS.name, value="classic")
        await self.node.meta.control(setting, deadline=soon())

    async def allow(self, bucket: str, effect: str = "Allow", **changed: object) -> Answer:
        """Give the bucket a policy of one statement, for everyone unless `changed` says otherwise."""
        resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
        statement = {"Sid": "it", "Effect": effect, "Principal": "*", "Action": "s3:*", "Resource": resources}
        document = {"Version": "2012-10-17", "Statement": [{**statement, **changed}]}
        return await self.alice("PUT", f"/{bucket}?policy", json.dumps(document).encode())


@pytest.fixture
async def door(tmp_path: Path) -> AsyncIterator[Door]:
    async with object_node(tmp_path) as node:
        for name in ("alice", "bob", "eve@example.com"):
            await node.meta.control(CreateUser(name=name), deadline=soon())
        async with gateway(objects=node.service) as running:
            yield Door(running, node)


def text(answer: Answer, name: str) -> str:
    return texts(answer, name)[0]


def texts(answer: Answer, name: str) -> list[str]:
    return [one.text or "" for one in etree.fromstring(answer.body).iter() if etree.QName(one).localname == name]
