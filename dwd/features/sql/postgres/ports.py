"""Defines the interfaces and options that the PostgreSQL listener needs from its node."""

import math
import ssl
from collections.abc import Callable
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.features.sql.core.statements import Dialect
from dwd.features.sql.ports import Requester
from dwd.net.http.proxies import TrustedProxies
from dwd.net.middleware.request import Request


@frozen
class Identity:
    """The holder of a valid key or token."""

    requester: Requester
    expires_unix_ms: float = math.inf


class Accounts(Protocol):
    """Looks up access keys and tokens.

    Both methods raise Unavailable while this node's copy of the cluster's accounts may be out of date.
    """

    async def secret_of(self, access_key: str) -> str | None:
        """Returns the key's secret, or None if the key is unknown or disabled."""
        ...

    async def identify(self, request: Request, secret: str) -> Identity:
        """Authenticates the request's credential and records its owner in the request. Raises Unauthenticated."""
        ...


class Tls(Protocol):
    context: ssl.SSLContext
    chain: bytes
    """The certificate chain that the server presents to new connections, as PEM."""


@frozen
class PostgresOptions:
    host: str = "127.0.0.1"
    port: int = 0
    tls: Tls | None = None
    tls_proxy: bool = False
    """Whether a proxy terminates TLS in front of the listener."""
    tcp_proxies: TrustedProxies | None = None
    """Load balancers that must name the client in a PROXY header."""
    connections_max: int = 100
    """The maximum number of connections, including the connections reserved for sign-ins and cancel requests."""
    idle_seconds: float = 3_600.0
    infer_parameter_types: bool = True
    """The initial value of the session setting dwd.infer_parameter_types."""
    choose_dialect: Callable[[], Dialect] = lambda: Dialect.POSTGRES
    """Returns the value of dwd.dialect for a session that begins now."""
