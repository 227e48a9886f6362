"""The dependencies that a node passes to its console."""

import math
from collections.abc import Awaitable, Callable
from dataclasses import field

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.handlers import Servicers
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.api.console.options import ConsoleOptions
from dwd.api.console.sessions import Links, RoleOf
from dwd.api.rest.authentication import Tokens
from dwd.api.s3.exchange import LoadIssuer
from dwd.api.s3.server import S3Server
from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.net.middleware.chain import Middleware
from dwd.objects.authentication import Credentials
from dwd.objects.context import Context
from dwd.objects.iam.directory import Directory


@frozen
class UserServices:
    """The node's components that the pages of S3 users need."""

    node: AdminContext
    s3: S3Server
    credentials: Credentials
    objects: Context
    load_issuer: LoadIssuer


@frozen
class ConsoleContext:
    """The node's components that the console uses.

    `ensure_fresh` raises Unavailable while this node's replica of the control Raft group is stale.
    """

    options: ConsoleOptions
    clock: Clock
    servicers: Servicers
    links: Links
    tokens: Tokens
    role_of: RoleOf
    ensure_fresh: Callable[[], Awaitable[None]]
    middleware: Middleware = field(default_factory=Middleware)
    logoff_seconds: Callable[[], float] = lambda: math.inf
    """Returns the idle timeout that a compliance framework requires.

    Sessions use the shorter of this timeout and `options.idle_seconds`.
    """
    caller_logoff_seconds: Callable[[str], float] = lambda _: math.inf
    """Returns a further idle timeout for one caller, such as an operator with a second factor."""
    sign_on: SingleSignOn | None = None
    directory: Directory | None = None
    token_listener: Callable[[], tuple[str, str] | None] = lambda: None
    """Returns the address at which dwctl can use a token, and the cluster's CA certificates."""
    users: UserServices | None = None
    """None unless S3 users may sign in."""
