"""Builds a node's web console from its settings and the admin API."""

from functools import partial
from urllib.parse import urlsplit

from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.api.console.context import ConsoleContext, UserServices
from dwd.api.console.mount import Console
from dwd.api.console.options import ROOT, ConsoleOptions
from dwd.api.console.sessions import Links
from dwd.api.points import caller_session_seconds_max, session_seconds_max
from dwd.api.rest.authentication import ControlTokens
from dwd.api.rest.server import RestServer
from dwd.api.s3.server import S3Server
from dwd.base.ids import hex_id
from dwd.features.context import FeatureContext
from dwd.net.pki.trust import build_ca_bundle
from dwd.node.config.settings import Settings
from dwd.node.serving.directory import LazyDirectory
from dwd.objects.context import Context
from dwd.objects.credentials import ControlCredentials
from dwd.runtime import lazy
from dwd.runtime.config.values import Address


def mount_console(rest: RestServer, settings: Settings, context: FeatureContext) -> None:
    """Serves the console from the admin listener, unless the settings switch it off."""
    if not settings.console.enabled:
        return
    listen, meta, links = settings.listen.admin, context.meta, Links(context.clock)
    host = settings.advertise.host if listen.is_wildcard else listen.host

    def get_console_url() -> str:
        if settings.console.url:
            return settings.console.url
        return f"{'https' if settings.tls.admin_certificate else 'http'}://{Address(host=host, port=rest.port)}"

    def get_token_endpoint() -> tuple[str, str] | None:
        if (tokens := settings.listen.tokens) is None:
            return None
        address = Address(host=settings.advertise.host, port=tokens.port) if tokens.is_wildcard else tokens
        return str(address), build_ca_bundle(meta.view.topology().authorities()).decode()

    context.components[Links] = links, get_console_url
    public = urlsplit(settings.console.url).hostname or host
    options = ConsoleOptions(
        node=hex_id(context.node),
        hosts=frozenset({host.lower(), public}),
        idle_seconds=settings.console.idle_minutes * 60,
    )
    rest.home = f"{ROOT}/"
    rest.mounts[ROOT] = Console(
        ConsoleContext(
            options=options,
            clock=context.clock,
            servicers=context.servicer,
            links=links,
            tokens=ControlTokens(meta.view, meta.freshness),
            role_of=context.role_of,
            ensure_fresh=meta.freshness.ensure,
            middleware=context.middleware,
            logoff_seconds=partial(session_seconds_max, context),
            caller_logoff_seconds=partial(caller_session_seconds_max, context),
            sign_on=SingleSignOn(context),
            directory=LazyDirectory(context),
            token_listener=get_token_endpoint,
            users=_build_user_services(context) if settings.console.users else None,
        )
    )


def _build_user_services(context: FeatureContext) -> UserServices:
    return UserServices(
        node=context,
        s3=context.get(S3Server),
        credentials=context.get(ControlCredentials),
        objects=context.get(Context),
        load_issuer=partial(context.build, "dwd.node.serving.sts:session_issuer"),
    )


async def console_servicer(context: FeatureContext) -> object:
    servicer = await lazy.load("dwd.api.console.rpc.servicer:ConsoleServicer")
    return servicer(context, context.components.get(Links))
