"""A console with one page of its own, on a real listener, with a manual clock and a servicer that a test steers."""

import asyncio
import math
import re
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote, urlencode

import aiohttp
from jinja2 import ChoiceLoader, DictLoader

from dwd.api.admin.tokens import operator_role
from dwd.api.console.context import ConsoleContext
from dwd.api.console.options import ConsoleOptions
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Transfer, TransferRoute, Values, View
from dwd.api.console.sessions import Links
from dwd.api.console.site import Site
from dwd.api.rest.options import RestOptions
from dwd.api.s3.exchange import Reply
from dwd.base.errors import PermissionDenied, Unavailable
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.chain import Middleware
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import admin_pb2 as pb
from tests.support.fakes.features import servicers_of
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.rest import YEAR_MS, Answer, Rest, rest

IDLE_SECONDS = 1_800
TEMPLATE = """
{% macro page() %}{{ parts.names }}{{ parts.settings }}{% endmacro %}
{% macro names(names) %}{% for name in names %}<a title="{{ name }}">{{ name|prose }}</a>{% endfor %}{% endmacro %}
{% macro settings(count) %}{{ count }} settings{% endmacro %}
"""


class AdminServicer:
    """Its buckets are names. `trouble` is raised instead of listing them."""

    def __init__(self) -> None:
        self.names = ["photos"]
        self.listings = 0
        self.made_by: list[str] = []
        self.trouble: Exception | None = None

    async def ClusterStatus(self, request: Any, context: Any) -> Any:  # noqa: N802
        return pb.ClusterStatusReply(cluster_name="test", health="healthy")

    async def ListBuckets(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.listings += 1
        if self.trouble is not None:
            raise self.trouble
        return pb.ListBucketsReply(buckets=[pb.Bucket(name=name) for name in self.names])

    async def ListSettings(self, request: Any, context: Any) -> Any:  # noqa: N802
        return pb.ListSettingsReply()

    async def CreateBucket(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.names.append(request.name)
        self.made_by.append(str(peer_of(context)))
        return pb.Bucket(name=request.name)


async def _names(view: View) -> Values:
    return {"names": [one.name for one in (await view.read("Admin/ListBuckets")).buckets]}


async def _settings(view: View) -> Values:
    await view.read("Admin/ListSettings")
    return {"count": 0}


async def _create(view: View, form: Arguments) -> Done:
    await view.call("Admin/CreateBucket", name=form["name"])
    return Done(message="Made.")


async def _stored(transfer: Transfer) -> Reply:
    return Reply(headers={"Content-Type": "text/html"}, body=b"<script>steal()</script>")


PAGE = Page(
    path="/ui",
    title="Test {word}",
    template="test.html",
    section=Section.WATCH,
    query=("word",),
    parts=(Part(name="names", load=_names, seconds=None), Part(name="settings", load=_settings, seconds=None)),
    actions={"create": _create},
    transfers=tuple(TransferRoute(method=method, path="/ui/stored", handle=_stored) for method in ("GET", "PUT")),
)


@dataclass
class Browser:
    """Sends what a browser would from a page of the console. A header that is given as "" is left out."""

    api: Rest
    cookie: str = ""
    csrf_token: str = ""

    @property
    def origin(self) -> str:
        return f"http://127.0.0.1:{self.api.port}"

    def _headers(self, method: str, changed: Mapping[str, str]) -> dict[str, str]:
        own = {"Cookie": self.cookie, "Sec-Fetch-Site": "same-origin"}
        if method != "GET":
            own |= {"Origin": self.origin, "X-CSRF-Token": self.csrf_token}
        return {name: value for name, value in {**own, **changed}.items() if value}

    async def send(self, method: str, address: str, body: str = "", headers: Mapping[str, str] = {}) -> Answer:
        sent = self._headers(method, headers)
        asking = self.api.session.request(method, self.origin + address, data=body, headers=sent, allow_redirects=False)
        async with asyncio.timeout(30), asking as answer:
            return Answer(answer.status, answer.headers, await answer.read())

    async def get(self, address: str = "/ui", headers: Mapping[str, str] = {}) -> Answer:
        return await self.send("GET", address, headers=headers)

    async def post(self, address: str, headers: Mapping[str, str] = {}, **fields: str) -> Answer:
        return await self.send("POST", address, urlencode(fields), headers)

    async def sign_in(self, **fields: str) -> Answer:
        answer = await self.post("/ui/sign-in", **fields)
        if answer.status == 303:
            self.cookie = answer.headers["Set-Cookie"].partition(";")[0]
            self.csrf_token = re.findall(r'"csrf-token" content="([^"]+)"', (await self.get("/ui/x")).body.decode())[0]
        return answer

    async def is_signed_in(self) -> bool:
        """Asks as the page's script does, which does not count as activity."""
        return (await self.send("HEAD", "/ui/live?page=/ui")).status == 200

    async def stream(self, address: str = "/ui") -> aiohttp.ClientResponse:
        url = f"{self.origin}/ui/live?page={quote(address, safe='')}"
        return await self.api.session.get(url, headers=self._headers("GET", {}))


async def event(stream: aiohttp.ClientResponse, name: str) -> str:
    """Returns the data of the next event of that name."""
    async with asyncio.timeout(30):
        while block := (await stream.content.readuntil(b"\n\n")).decode():
            head, *lines = block.removesuffix("\n\n").split("\n")
            if head == f"event: {name}":
                return "\n".join(line.removeprefix("data: ") for line in lines)
    raise AssertionError(f"the stream ended without {name}")


@dataclass
class Rig:
    """`roles` are the operators in force. Without `quorum` the copy of control is too old to go by."""

    api: Rest
    clock: ManualClock = field(default_factory=ManualClock)
    admin: AdminServicer = field(default_factory=AdminServicer)
    roles: dict[str, Role] = field(default_factory=lambda: {"ann": Role.ADMIN, "bob": Role.ADMIN, "eve": Role.AUDITOR})
    quorum: bool = True
    logoff_seconds: float = math.inf
    middleware: Middleware = field(default_factory=Middleware)

    def __post_init__(self) -> None:
        self.links = Links(self.clock)
        means = ConsoleContext(
            options=ConsoleOptions(node="n1", hosts=frozenset({"n1.example"}), idle_seconds=IDLE_SECONDS),
            clock=self.clock,
            servicers=servicers_of(self.admin),
            links=self.links,
            tokens=self.api.tokens,
            role_of=self._role_of,
            ensure_fresh=self._ensure_fresh,
            middleware=self.middleware,
            logoff_seconds=lambda: self.logoff_seconds,
        )
        self.api.server.mounts["/ui"] = self.site = Site(means, [PAGE])
        templates = self.site._renderer._templates
        templates.loader = ChoiceLoader([DictLoader({"test.html": TEMPLATE}), templates.loader])

    def _role_of(self, peer: Peer) -> Role:
        if peer.kind is PeerKind.BEARER and peer.name in self.api.tokens.rows:
            return operator_role(self.api.tokens.rows[peer.name].role)
        if peer.name not in self.roles:
            raise PermissionDenied("operator.revoked", f"{peer} was revoked")
        return self.roles[peer.name]

    async def _ensure_fresh(self) -> None:
        if not self.quorum:
            raise Unavailable("meta.control_stale", "control has had no leader")

    def peer(self, name: str, *, lasts_ms: int = YEAR_MS) -> Peer:
        return Peer(kind=PeerKind.OPERATOR, name=name, node_id=None, expires_unix_ms=self.clock.unix_ms() + lasts_ms)

    async def signed_in(self, name: str = "ann") -> Browser:
        browser = Browser(self.api)
        assert (await browser.sign_in(code=self.links.make(self.peer(name)))).status == 303
        return browser


@asynccontextmanager
async def console(options: RestOptions | None = None) -> AsyncIterator[Rig]:
    async with rest(options) as api:
        yield Rig(api)
