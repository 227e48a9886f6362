"""The files of queries over the real object service, with a seam that remembers."""

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Busy
from dwd.features.sql.files.object_access import ObjectAccess
from dwd.features.sql.files.query_files import QueryFiles
from dwd.features.sql.files.range_cache import RangeCache
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.ports import Requester
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Interface, Request
from dwd.objects.values import Caller, ObjectHeaders
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.objects.bodies import ADMIN, BytesBody


async def _in_force() -> None:
    """No key is ever revoked here."""


def user(name: str, **changes: Any) -> Requester:
    request = Request(
        door=Interface.REST, id="q1", who=f"user/{name}", action="sql:Query", headers={"x-dwd-purpose": "legal"}
    )
    requester = Requester(
        request=request, caller=Caller(user=name, access_key="K", admin=False), role=None, confirm=_in_force
    )
    return replace(requester, **changes)


def operator(role: Role) -> Requester:
    return user("op", caller=Caller(user="", access_key="", admin=True), role=role)


OWNER = user(ADMIN.user)


class SteppedClock:
    """Stands still until a test moves it. It starts at the real time, because deadlines go to the real metadata."""

    def __init__(self) -> None:
        self.now = CLOCK.monotonic() + 600

    def monotonic(self) -> float:
        return self.now

    def unix_ms(self) -> int:
        return CLOCK.unix_ms()


class Lake:
    """The bucket `bkt` of OWNER, and the user ann. `told` are the requests that the seam's observers saw."""

    def __init__(self, node: ObjectNode) -> None:
        self.node, self.middleware, self.clock = node, Middleware(), SteppedClock()
        self.told: list[Request] = []
        self.middleware.observers.append(self.told.append)
        self.rated: list[str] = []
        self.slow_downs = 0
        self.access = ObjectAccess(
            objects=node.service, middleware=self.middleware, clock=self.clock, keep_rate=self._keep_rate
        )
        self.throttle = ReadThrottle(self.middleware, self.clock)
        self.cache_bytes = 0
        self.recent = RangeCache(self.clock, lambda: self.cache_bytes)

    def files(self, requester: Requester = OWNER) -> QueryFiles:
        return QueryFiles(requester, self.access, self.throttle, self.recent)

    async def put(self, key: str, data: bytes = b"x", **how: Any) -> None:
        await self.node.service.put(ADMIN, "bkt", key, BytesBody(data), headers=ObjectHeaders(), deadline=soon(), **how)

    async def allow_ann(self, *, get: str = "", prefix: str = "") -> None:
        """Sets a policy that lets ann get these keys, and list under this prefix."""
        ann = {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/ann"}}
        reading = {**ann, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::bkt/{get or 'nothing'}"}
        under = {"StringLike": {"s3:prefix": prefix or "nothing"}}
        listing = {**ann, "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bkt", "Condition": under}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [reading, listing]}).encode()
        await self.node.service.access.set_policy(ADMIN, "bkt", policy, deadline=soon())

    async def _keep_rate(self, caller: str) -> None:
        self.rated.append(caller)
        if self.slow_downs:
            self.slow_downs -= 1
            raise Busy("s3.slow_down", "too fast", retry_after_seconds=0)


@pytest.fixture
async def lake(tmp_path: Path) -> AsyncIterator[Lake]:
    async with object_node(tmp_path) as node:
        await node.meta.control(CreateUser(name="ann", admin=False), deadline=soon())
        await node.service.create_bucket(ADMIN, "bkt", deadline=soon())
        yield Lake(node)
