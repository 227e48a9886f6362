"""Uses the console of a real node over plain HTTP, as a browser without scripts would."""

import html
import json
import re
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage, HTTPResponse
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from dwd.api.console.page import Page
from dwd.api.console.pages.table import all_pages
from dwd.api.rest.core.routing import Template

ANSWER_SECONDS = 60.0


@dataclass(frozen=True)
class Seen:
    """One answer."""

    status: int
    headers: HTTPMessage
    body: bytes

    @property
    def html(self) -> str:
        return self.body.decode()

    @property
    def text(self) -> str:
        """What a person reads, with single spaces."""
        return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", self.html)).split())

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def failures(self) -> list[str]:
        """The codes of the errors that stand in the place of the page or its parts."""
        return re.findall(r'data-failure="([^"]+)"', self.html)

    @property
    def links(self) -> list[str]:
        return [html.unescape(one) for one in re.findall(r'<a [^>]*href="(/ui[^"#]*)', self.html)]


class Visitor:
    """Somebody at the console of one node. `origin` is like "http://127.0.0.1:7490"."""

    def __init__(self, origin: str) -> None:
        self.origin = origin
        self.cookie = ""
        self.csrf_token = ""

    @classmethod
    def by_link(cls, link: str) -> Visitor:
        """Signs in with what `dwctl console` printed."""
        origin, _, rest = link.partition("/ui/")
        return cls(origin).sign_in(code=rest.partition("#")[2])

    def sign_in(self, **fields: str) -> Visitor:
        answer = self.post("/ui/sign-in", **fields)
        assert answer.status == 303, answer.text
        self.cookie = answer.headers["Set-Cookie"].partition(";")[0]
        self.csrf_token = re.findall(r'name="csrf-token" content="([^"]+)"', self.get("/ui/no-such-page").html)[0]
        return self

    def get(self, address: str) -> Seen:
        return self.send("GET", address)

    def post(self, address: str, /, **fields: str) -> Seen:
        return self.send("POST", address, urlencode(fields).encode())

    def send(self, method: str, address: str, body: bytes | None = None, headers: Mapping[str, str] = {}) -> Seen:
        with self.opened(method, address, body, headers) as answer:
            return Seen(answer.status, answer.headers, answer.read())

    @contextmanager
    def opened(
        self, method: str, address: str, body: bytes | None = None, headers: Mapping[str, str] = {}
    ) -> Iterator[HTTPResponse]:
        own = {"Cookie": self.cookie, "Origin": self.origin, "X-CSRF-Token": self.csrf_token}
        with closing(HTTPConnection(urlsplit(self.origin).netloc, timeout=ANSWER_SECONDS)) as connection:
            connection.request(method, address, body, {**own, **headers})
            with connection.getresponse() as answer:
                yield answer

    def events(self, address: str) -> Iterator[tuple[str, str]]:
        """Yields the name and the data of each event in the stream of a page, until it ends."""
        with self.opened("GET", f"/ui/live?page={quote(address, safe='')}") as answer:
            assert answer.status == 200, answer.read()
            lines: list[str] = []
            for line in answer:
                if line != b"\n":
                    lines.append(line.decode().partition(": ")[2])
                else:
                    yield lines[0].strip(), "".join(lines[1:])
                    lines = []


def page_at(address: str) -> Page | None:
    """Returns the page that an address shows. The address of a download shows none."""
    path = address.partition("?")[0]
    if any(
        Template(door.path).match(path) is not None
        for page in all_pages()
        for door in page.transfers
        if door.method == "GET"
    ):
        return None
    return next((page for page in all_pages() if Template(page.path).match(path) is not None), None)


def crawl(visitor: Visitor, *, each: int = 2) -> dict[str, Seen]:
    """Follows links from the first page, to at most `each` addresses of every page. Returns what they showed."""
    seen: dict[str, Seen] = {}
    waiting, taken = ["/ui"], {"/ui": ["/ui"]}
    while waiting:
        address = waiting.pop(0)
        seen[address] = visitor.get(address)
        for link in seen[address].links:
            if (page := page_at(link)) is not None:
                known = taken.setdefault(page.path, [])
                if link not in known and len(known) < each:
                    known.append(link)
                    waiting.append(link)
    return seen
