"""The console of a node, put together from its settings and the admin API."""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import urlsplit

from dwd.admin.context import AdminContext
from dwd.base.ids import hex_id
from dwd.config.settings import Settings
from dwd.config.values import Address
from dwd.console.means import Means
from dwd.console.mount import Console
from dwd.console.options import ROOT, ConsoleOptions
from dwd.console.rpc.servicer import ConsoleServicer
from dwd.console.sessions import Links
from dwd.doors.seam import Seam
from dwd.rest.authentication import ControlTokens
from dwd.rest.server import RestServer


def mount_console(
    rest: RestServer, settings: Settings, context: AdminContext, servicers: Sequence[object], seam: Seam
) -> None:
    """Serves the console from the admin listener, unless the settings switch it off."""
    if not settings.console.enabled:
        return
    listen, meta, links = settings.listen.admin, context.meta, Links(context.clock)
    host = settings.advertise.host if listen.is_wildcard else listen.host

    def origin() -> str:
        if settings.console.url:
            return settings.console.url
        return f"{'https' if settings.tls.admin_certificate else 'http'}://{Address(host=host, port=rest.port)}"

    for servicer in servicers:
        if isinstance(servicer, ConsoleServicer):
            servicer.offer(links, origin)
    public = urlsplit(settings.console.url).hostname or host
    options = ConsoleOptions(
        node=hex_id(context.node),
        hosts=frozenset({host.lower(), public}),
        idle_seconds=settings.console.idle_minutes * 60,
    )
    rest.mounts[ROOT] = Console(
        Means(
            options=options,
            clock=context.clock,
            servicers=servicers,
            links=links,
            tokens=ControlTokens(meta.view, meta.freshness),
            role_of=context.role_of,
            ensure_fresh=meta.freshness.ensure,
            seam=seam,
            logoff_seconds=context.compliance.sessions.logoff_seconds,
        )
    )
