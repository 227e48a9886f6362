"""Types for declaring console pages and writing their handlers."""

import re
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import field
from enum import Enum
from typing import Any

from dwd.api.console.rpc.api import Api, Fields
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS, job_roles
from dwd.api.s3.body import BodySource
from dwd.api.s3.exchange import Reply
from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.meta.core.control.rows import Role
from dwd.net.pki.peers import Peer

Values = Mapping[str, object]
"""The arguments of a template's macro."""


class Arguments(dict[str, str]):
    """URL parameters or form fields. A missing one reads as an empty string."""

    def __missing__(self, name: str) -> str:
        return ""

    def parse_names(self, name: str) -> list[str]:
        """Reads names that are separated by commas or spaces. A name that contains a comma must be quoted."""
        return [quoted or plain for quoted, plain in re.findall(r'"([^"]+)"|([^,\s]+)', self[name])]

    def number(self, name: str, default: int = 0) -> int:
        """Reads a whole number. Raises InvalidArgument."""
        value = parse_number(self[name]) if self[name] else default
        if value is None:
            raise InvalidArgument("console.number", f"{name} is not a whole number", hint="use digits only")
        return value


@frozen
class View:
    """One user's request for a page. Admin API calls are made with that user's role.

    Hazard: unless a page part is `personal`, it is rendered once and shared by all viewers with the same role. It must
    then show nothing that depends on `peer`, the individual user.
    """

    api: Api
    clock: Clock
    peer: Peer
    role: Role
    path: str
    arguments: Arguments
    """The URL's path variables, and the query parameters that the page declares in `Page.query`."""
    is_operator: bool = True
    """Tells templates that users' pages share whether to show the cluster's side of a bucket or object."""

    async def read(self, method: str, /, **fields: object) -> Any:
        """Calls a read-only method such as "Jobs/ListJobs".

        Do not modify the reply, because it may be cached for a second and shared with other viewers.
        """
        return await self.api.look(self.peer, self.role, method, fields)

    async def call(self, method: str, /, **fields: object) -> Any:
        """Calls a method that changes something, or whose answer depends on who asks."""
        return await self.api.call(self.peer, self.role, method, fields)

    def stream(self, method: str, /, **fields: object) -> AsyncGenerator[Any]:
        return self.api.stream(self.peer, self.role, method, fields)

    async def send(self, method: str, requests: AsyncIterator[Fields]) -> Any:
        return await self.api.send(self.peer, self.role, method, requests)

    def may(self, what: str) -> bool:
        """Returns whether the role may call a method or manage a kind of job. Templates use it to hide buttons."""
        return self.role in (METHODS[PREFIX + what].roles if "/" in what else job_roles(what))


@frozen
class Part:
    """A section of a page that is loaded and refreshed independently.

    `load` returns the values to show, and the template macro called `name` renders them. If either step fails, the
    section shows the error. While the section has a viewer, it is rendered again every `seconds`. If `seconds` is None,
    it is refreshed only after a user's action, such as submitting a form.
    """

    name: str
    load: Callable[[View], Awaitable[Values]]
    seconds: float | None = 5.0
    personal: bool = False
    """Whether the part is rendered separately for each viewer.

    Parts that access objects need this, because such access is authorized and audited per user.
    """


@frozen
class Done:
    """The result of an action. The browser shows `message`, and navigates to `go_to` if it is set."""

    message: str
    go_to: str = ""
    secret: str = field(default="", repr=False)
    """A secret that the page shows once to this user, in its `#secret` element."""
    repeat_with: Mapping[str, str] = field(default_factory=dict)
    """If a user's action is unfinished, the fields with which the browser submits its form again."""


@frozen
class Transfer:
    """A request whose body or response is not a page, such as an upload or a download."""

    view: View
    headers: Mapping[str, str]
    body: BodySource


@frozen
class TransferRoute:
    """A route for uploads or downloads. Any method but GET needs the CSRF token in the header X-CSRF-Token."""

    method: str
    path: str
    handle: Callable[[Transfer], Awaitable[Reply]]
    query: tuple[str, ...] = ()


class Section(Enum):
    """The headings of the menu, in their order."""

    WATCH = "Watch"
    DATA = "Data"
    ACCESS = "Access"
    CLUSTER = "Cluster"
    OPERATE = "Operate"


Action = Callable[[View, Arguments], Awaitable[Done]]


@frozen
class Page:
    """Declares one console page.

    The `page` macro of its template lays the page out, and inserts each part with `parts.NAME`.
    """

    path: str
    """The URL path, such as "/ui/jobs/{job}"."""
    title: str
    """The page's title. It may contain URL parameters, as in "Job {job}"."""
    template: str
    """The name of a file in the templates/ directory of the console or of a feature.

    The name must be unique across all of those directories. The same holds for the files in the static/ directories.
    """
    section: Section | None = None
    """The menu section that lists the page, or None if it has no menu entry.

    For a page without an entry, the menu highlights the listed page whose path is a prefix of this page's path.
    """
    rank: int = 0
    """The page's position in its menu section, lowest first. Pages of equal rank keep their registration order."""
    query: tuple[str, ...] = ()
    """The query parameters that the page reads."""
    load: Callable[[View], Awaitable[Values]] | None = None
    """Loads the arguments of the macro `page`. If it fails, an error page is shown."""
    parts: tuple[Part, ...] = ()
    actions: Mapping[str, Action] = field(default_factory=dict)
    """The handlers of posted forms, keyed by the form's `action` field."""
    transfers: tuple[TransferRoute, ...] = ()
    files: tuple[str, ...] = ()
    """The page's own scripts and style sheets in static/."""
    has_large_forms: bool = False
