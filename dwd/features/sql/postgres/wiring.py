"""Builds the PostgreSQL listener from this node's settings, keys and tokens."""

import hmac
import math
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial

from dwd.api.config import S3
from dwd.api.points import session_seconds_max
from dwd.api.rest.authentication import UNKNOWN_TOKEN, Authenticator, ControlTokens, Tokens
from dwd.base.clock import Clock
from dwd.base.errors import Unauthenticated
from dwd.features.context import FeatureContext
from dwd.features.sql.config import Postgres
from dwd.features.sql.ports import Requester
from dwd.features.sql.postgres.ports import Identity, PostgresOptions
from dwd.features.sql.postgres.server import PostgresServer
from dwd.features.sql.postgres.session_handler import SessionContext
from dwd.features.sql.postgres.sign_in import wrong_password_error
from dwd.features.sql.rest.callers import token_requester
from dwd.features.sql.service.settings import choose_dialect
from dwd.features.sql.wiring import query_service
from dwd.meta.core.control.state import Part
from dwd.net.http.proxies import TrustedProxies
from dwd.net.http.reloading_tls import SavedCertificates, load_listener_tls
from dwd.net.keys.api_tokens import PREFIX
from dwd.net.middleware.request import Request
from dwd.objects.access.facts import RequestFacts
from dwd.objects.authentication import Credential, Credentials
from dwd.objects.credentials import ControlCredentials
from dwd.runtime.config.fd_budget import FdBudget
from dwd.runtime.config.sections import Tls


class KeysAndTokens:
    """Authenticates PostgreSQL clients against the cluster's access keys and API tokens (the `Accounts` port)."""

    def __init__(self, credentials: Credentials, tokens: Tokens, clock: Clock) -> None:
        self._credentials, self._tokens, self._clock = credentials, Authenticator(tokens, clock), clock

    async def secret_of(self, access_key: str) -> str | None:
        credential = await self._credentials.find(access_key)
        return None if credential is None else credential.secret

    async def identify(self, request: Request, secret: str) -> Identity:
        """Authenticates an API token or an access key, and records its owner in the request."""
        facts = RequestFacts(
            address=request.address,
            tls_version=request.tls_version,
            proxy_tls=request.proxied,
            unix_ms=self._clock.unix_ms(),
        )
        if request.credential.startswith(PREFIX):
            return await self._verify_token(request, secret, facts)
        key = await self._verify_key(request.credential, secret)
        caller = key.caller

        async def confirm() -> None:
            if (await self._verify_key(request.credential, secret)).caller != caller:
                raise _revoked_error(request.credential)

        request.who, request.role = f"user/{caller.user}", "admin" if caller.admin else "user"
        requester = Requester(request=request, caller=replace(caller, facts=facts), role=None, confirm=confirm)
        return Identity(requester=requester, expires_unix_ms=key.expires_unix_ms or math.inf)

    async def _verify_key(self, access_key: str, secret: str) -> Credential:
        credential = await self._credentials.find(access_key)
        if credential is None or not hmac.compare_digest(credential.secret.encode(), secret.encode()):
            raise _revoked_error(access_key)
        return credential

    async def _verify_token(self, request: Request, word: str, facts: RequestFacts) -> Identity:
        try:
            principal = await self._tokens.identify(request.credential, word, facts)
        except Unauthenticated as error:
            raise (wrong_password_error() if error.code == UNKNOWN_TOKEN else error) from None
        request.who, request.role = principal.caller_name, principal.role.name.lower()
        requester = token_requester(principal, request, self._tokens)
        return Identity(requester=requester, expires_unix_ms=principal.peer.expires_unix_ms)


@asynccontextmanager
async def serve_postgres(context: FeatureContext) -> AsyncIterator[None]:
    """Accepts PostgreSQL connections while the context is open, and drains the sessions on exit.

    Raises Unavailable if the port is in use.
    """
    meta, clock = context.meta, context.clock
    section, files = context.get(Postgres), context.get(Tls)
    saved = SavedCertificates(directory=context.paths.identity, keyring=context.keyring())
    if (tls := load_listener_tls("sql", files.postgres_certificate, files.postgres_key, saved)) is not None:
        context.workers.add(tls)
    credentials = ControlCredentials(meta.view, meta.freshness, context.keyring())
    session_context = SessionContext(
        queries=query_service(context),
        accounts=KeysAndTokens(credentials, ControlTokens(meta.view, meta.freshness), clock),
        clock=clock,
        logoff_seconds=partial(session_seconds_max, context),
    )
    proxies = TrustedProxies(context.get(S3).trusted_proxies, proxy_protocol=True) if section.proxy_protocol else None
    options = PostgresOptions(
        host=section.listen.host,
        port=section.listen.port,
        tls=tls,
        tls_proxy=section.tls_proxy,
        tcp_proxies=proxies,
        connections_max=context.get(FdBudget).sql,
        idle_seconds=section.idle_minutes * 60.0,
        infer_parameter_types=section.infer_parameter_types,
        choose_dialect=lambda: choose_dialect(meta.view.topology()),
    )
    server = PostgresServer(session_context, context.middleware, options)
    async with AsyncExitStack() as stack:
        stack.callback(meta.view.watch(server.on_accounts_changed, frozenset({Part.USERS, Part.API_TOKENS})))
        stack.push_async_callback(lambda: server.stop(context.drain_seconds()))
        await server.start()
        yield


def _revoked_error(access_key: str) -> Unauthenticated:
    message = f"access key {access_key} was revoked, or its user has changed"
    return Unauthenticated("sql.revoked_key", message, hint="reconnect with a valid key")
