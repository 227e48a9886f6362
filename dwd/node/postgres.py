"""The door for clients of PostgreSQL, put together from this node's settings, keys and tokens."""

from __future__ import annotations

import hmac
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

from dwd.access.facts import RequestFacts
from dwd.admin.context import AdminContext
from dwd.admin.tokens import operator_role
from dwd.base.clock import Clock
from dwd.base.errors import Unauthenticated
from dwd.doors.request import Request
from dwd.meta.core.control.api_tokens import ACT_AS_USERS
from dwd.meta.core.control.state import Part
from dwd.node.background import Background
from dwd.node.tls import tls_for
from dwd.objects.authentication import Credentials
from dwd.objects.credentials import ControlCredentials
from dwd.rest.authentication import ControlTokens, Tokens, bearer_of, caller_of, require_in_force
from dwd.security.api_tokens import PREFIX, is_word_of
from dwd.sql.ports import Asker, Queries
from dwd.sql.postgres.conversation import Means
from dwd.sql.postgres.ports import PostgresOptions
from dwd.sql.postgres.server import PostgresServer
from dwd.sql.postgres.sign_in import wrong_password


class KeysAndTokens:
    """Implements `dwd.sql.postgres.ports.Accounts`."""

    def __init__(self, credentials: Credentials, tokens: Tokens, clock: Clock) -> None:
        self._credentials, self._tokens, self._clock = credentials, tokens, clock

    async def secret_of(self, access_key: str) -> str | None:
        found = await self._credentials.find(access_key)
        return None if found is None else found.secret

    async def asker(self, request: Request, secret: str) -> Asker:
        async def confirm() -> None:
            await self.asker(request.next(request.action, request.effect), secret)

        facts = RequestFacts(address=request.address, tls_version=request.tls_version, unix_ms=self._clock.unix_ms())
        if not request.credential.startswith(PREFIX):
            found = await self._credentials.find(request.credential)
            if found is None or not hmac.compare_digest(found.secret, secret):
                message = f"the key {request.credential} was revoked, or its user disabled"
                raise Unauthenticated("sql.revoked_key", message, hint="connect with another key")
            request.who, request.role = f"user/{found.caller.user}", "admin" if found.caller.admin else "user"
            return Asker(request=request, caller=replace(found.caller, facts=facts), role=None, confirm=confirm)
        row, user = await self._tokens.find(request.credential, fresh=True)
        if row is None or not is_word_of(secret, row.digest):
            raise wrong_password()
        caller = caller_of(require_in_force(secret, row, user, facts.unix_ms), user, facts)
        role = None if row.role in ACT_AS_USERS else operator_role(row.role)
        request.who, request.role = (
            f"user/{caller.user}" if role is None else str(bearer_of(row)),
            row.role.name.lower(),
        )
        return Asker(request=request, caller=caller, role=role, scopes=row.scopes, confirm=confirm)


@asynccontextmanager
async def serving_postgres(background: Background, context: AdminContext, queries: Queries) -> AsyncIterator[None]:
    """Listens until the block ends. Raises Unavailable when the port is taken."""
    essentials, meta, clock = background.essentials, context.meta, context.clock
    section, files = essentials.settings.sql, essentials.settings.tls
    if (tls := tls_for("sql", files.sql_certificate, files.sql_key)) is not None:
        background.workers.add(tls)
    credentials = ControlCredentials(meta.view, meta.freshness, essentials.keyring)
    means = Means(
        queries=queries,
        accounts=KeysAndTokens(credentials, ControlTokens(meta.view, meta.freshness), clock),
        clock=clock,
        logoff_seconds=context.compliance.sessions.logoff_seconds,
    )
    options = PostgresOptions(
        host=section.listen.host,
        port=section.listen.port,
        tls=tls,
        tls_proxy=section.tls_proxy,
        connections_max=essentials.descriptors.sql,
        idle_seconds=section.idle_minutes * 60.0,
    )
    server = PostgresServer(means, essentials.seam, options)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(server.stop)
        await server.start()
        stack.callback(meta.view.watch(server.accounts_changed, frozenset({Part.USERS, Part.API_TOKENS})))
        yield
