"""The REST API over objects in memory on a free port, with tokens in memory, and a client for it."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any
from unittest.mock import AsyncMock

import aiohttp
from yarl import URL

from dwd.api.rest.authentication import Authenticator
from dwd.api.rest.blobs.table import ENDPOINTS
from dwd.api.rest.description import build_openapi_endpoint
from dwd.api.rest.exchange import Endpoint
from dwd.api.rest.options import RestOptions
from dwd.api.rest.probes import build_probe_endpoints
from dwd.api.rest.server import RestServer
from dwd.base.ids import Stamp
from dwd.meta.core.control.rows import ApiTokenRow, ScopeAccess, Standing, TokenRole, TokenScope, UserRow
from dwd.net.keys.api_tokens import new_api_token
from dwd.net.middleware.chain import Middleware
from dwd.objects.ports import Objects
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability.health import Health
from tests.support.fakes.memory_objects import MemoryObjects

YEAR_MS = 365 * 86_400_000
CLOCK = SystemClock()


@dataclass
class MemoryTokens:
    """Users and tokens by their ids. `add` returns the word that callers send; `trouble`: why they are not fresh."""

    rows: dict[str, ApiTokenRow] = field(default_factory=dict)
    users: dict[str, UserRow] = field(default_factory=dict)
    trouble: Exception | None = None

    async def find(self, token: str, *, fresh: bool) -> tuple[ApiTokenRow | None, UserRow | None]:
        if fresh and self.trouble is not None:
            raise self.trouble
        row = self.rows.get(token)
        return row, None if row is None else self.users.get(row.user)

    async def rights_of(self, user: str) -> None:
        return None

    def add(self, role: TokenRole = TokenRole.WRITER, *scopes: str, user: str = "ann", **changes: Any) -> str:
        """A scope is "bucket/prefix", and ":read" or ":write" where it allows only that."""
        if role not in {TokenRole.WRITER, TokenRole.READER}:
            user = ""
        if user and user not in self.users:
            self.users[user] = UserRow(name=user, admin=False, standing=Standing.ENABLED, created=Stamp(1))
        made = new_api_token()
        row = ApiTokenRow(
            token=made.id,
            name="test",
            role=role,
            user=user,
            scopes=tuple(map(_scope, scopes)),
            digest=made.digest,
            expires_unix_ms=CLOCK.unix_ms() + YEAR_MS,
            standing=Standing.ENABLED,
            created=Stamp(1),
            changed=Stamp(1),
            created_by="operator/test",
        )
        self.rows[made.id] = replace(row, **changes)
        return made.word


@dataclass(frozen=True)
class Answer:
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def code(self) -> str:
        """Of a problem; nothing where all went well."""
        return str(self.json["code"]) if self.headers["Content-Type"] == "application/problem+json" else ""


@dataclass
class Rest:
    """A running API. Calls go as ann, who may do everything with objects of hers, unless they name a token."""

    port: int
    server: RestServer
    tokens: MemoryTokens
    objects: Objects
    health: Health
    session: aiohttp.ClientSession
    word: str

    async def call(
        self,
        method: str,
        path: str,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
        *,
        token: str | None = None,
    ) -> Answer:
        """`path` goes as it is; a dict as `body` goes as JSON, and `token` "" means none."""
        sent = dict(headers or {})
        word = self.word if token is None else token
        if word:
            sent.setdefault("Authorization", f"Bearer {word}")
        if isinstance(body, dict):
            body = json.dumps(body).encode()
            sent.setdefault("Content-Type", "application/json")
        url = URL(f"http://127.0.0.1:{self.port}{path}", encoded=True)
        async with asyncio.timeout(30), self.session.request(method, url, data=body, headers=sent) as answer:
            return Answer(answer.status, answer.headers, await answer.read())


@asynccontextmanager
async def rest(
    options: RestOptions | None = None,
    objects: Objects | None = None,
    more: Iterable[Endpoint] = (),
    middleware: Middleware | None = None,
    on_load: Any = None,
) -> AsyncIterator[Rest]:
    """On this event loop."""
    tokens, health = MemoryTokens(), Health()
    store = objects if objects is not None else MemoryObjects(CLOCK)
    first = build_probe_endpoints(health)
    endpoints = (*ENDPOINTS, *first, *more)
    server = RestServer(
        first,
        AsyncMock(return_value=(*endpoints, build_openapi_endpoint(endpoints, "1")), side_effect=on_load),
        store,
        Authenticator(tokens, CLOCK),
        CLOCK,
        options or RestOptions(port=0),
        middleware=middleware,
    )
    port = await server.start()
    try:
        async with aiohttp.ClientSession(auto_decompress=False) as session:
            yield Rest(
                port=port,
                server=server,
                tokens=tokens,
                objects=store,
                health=health,
                session=session,
                word=tokens.add(),
            )
    finally:
        await server.stop(0.1)


def _scope(text: str) -> TokenScope:
    place, _, access = text.partition(":")
    bucket, _, prefix = place.partition("/")
    allowed = {"": ScopeAccess.READ_WRITE, "read": ScopeAccess.READ, "write": ScopeAccess.WRITE}[access]
    return TokenScope(bucket=bucket, prefix=prefix, access=allowed)
