"""Authenticates those who sign in to the console with a one-time link, an API token, OIDC or a directory."""

import hmac
import math
import secrets
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, unquote

from dwd.api.admin.single_sign_on import SingleSignOn, choose_display_name, require_second_factor
from dwd.api.admin.tokens import operator_role
from dwd.api.console.context import ConsoleContext
from dwd.api.console.oidc_client import OidcClient
from dwd.api.console.options import FILES
from dwd.api.console.page import Arguments
from dwd.api.console.user_site.sessions import Login
from dwd.api.console.user_site.sign_in import SIGNED_IN_SECONDS, UserSignIn, get_keys
from dwd.api.rest.authentication import bearer_of, require_valid_token
from dwd.base.errors import Busy, NotFound, PermissionDenied, Unauthenticated
from dwd.base.units import counted
from dwd.base.validation.rates import Rate, Rates
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.meta.core.control.rows import ApiTokenRow
from dwd.net.keys.api_tokens import parse_token_id
from dwd.net.pki.peers import Peer
from dwd.objects.iam.oidc import Claims
from dwd.objects.iam.sessions import SessionRequest

ATTEMPTS = Rate(per_second=0.1, burst=10)
"""The per-address rate limit on sign-ins with an API token. One-time links cannot be guessed, so they are exempt."""
PROVIDER_CALLS = Rate(per_second=2, burst=30)
"""The per-address rate limit on requests that make this node call an OIDC provider."""
OFFICE_CALLS = Rate(per_second=10, burst=300)
"""Replaces PROVIDER_CALLS where S3 users sign in, because a whole office may share an address."""
VERIFIER_BYTES = 32
SignedIn = tuple[Peer, str] | Login
"""An operator with their display name, or an S3 user."""


class SignIn:
    """Authenticates the sign-ins of one node. Its methods raise Unauthenticated, PermissionDenied and Busy."""

    def __init__(self, context: ConsoleContext, users: UserSignIn | None = None) -> None:
        self._context, self._clock, self._users = context, context.clock, users
        self._attempts, self._calls = Rates(ATTEMPTS), Rates(OFFICE_CALLS if users else PROVIDER_CALLS)
        self._client = OidcClient(context.clock, lambda: context.logoff_seconds() < math.inf)

    def providers(self) -> list[str]:
        return list(self._context.sign_on.providers()) if self._context.sign_on else []

    async def authenticate_form(self, form: Arguments, address: str) -> tuple[Peer, str]:
        """Authenticates a sign-in form, and returns the caller and the display name.

        The form holds either the code of a one-time link, or an API token's name (`user`) and secret (`key`).
        """
        if form["code"]:
            peer = self._context.links.redeem(form["code"])
            return peer, peer.name
        self._enforce_rate_limit(self._attempts, address)
        secret, user = form["key"].strip(), form["user"].strip().encode()
        row, _ = await self._context.tokens.find(parse_token_id(secret) or "", fresh=False)
        try:
            row = require_valid_token(secret, row, None, self._clock.unix_ms())
        except Unauthenticated:
            raise _make_bad_credentials_error() from None
        if not any(hmac.compare_digest(user, name.encode()) for name in (row.name, row.token)):
            raise _make_bad_credentials_error()
        if row.created_by.startswith(SINGLE_SIGN_ON):  # it would begin a session that only the provider may begin
            raise _make_bad_credentials_error()
        _ = operator_role(row.role)
        return bearer_of(row), row.name

    async def authenticate_password(self, form: Arguments, address: str) -> SignedIn:
        """Authenticates `user` and `password` at the directory, which limits guessing itself."""
        if (directory := self._context.directory) is None or not directory.is_configured():
            raise NotFound("console.no_directory", "no directory is configured", hint="reload the page")
        person = await directory.authenticate(form["user"].strip(), form["password"], address)
        if person.operator_role is not None and not (self._users and form["next"] == FILES):
            row, _ = await directory.issue_operator_token(person)
            return bearer_of(row), row.name
        if self._users is None:
            hint = "an administrator can let in other users with `dwctl settings set console.users true`"
            raise PermissionDenied(
                "sign_on.no_role", f"{person.login} has no operator role", hint=hint, person=person.login
            )
        issued = await directory.issue_session(person, SessionRequest(seconds=SIGNED_IN_SECONDS))
        return Login(name=person.login, keys=get_keys(issued))

    async def issue_token_for_password(self, form: Arguments, address: str) -> tuple[ApiTokenRow, str]:
        if (directory := self._context.directory) is None:
            raise NotFound("console.no_directory", "no directory is configured")
        return await directory.issue_operator_token(
            await directory.authenticate(form["user"], form["password"], address)
        )

    async def begin_code_flow(self, provider: str, redirect_uri: str, go_to: str, address: str) -> tuple[str, str]:
        """Starts the OIDC code flow. Returns the provider's URL, and the cookie that the browser must send back."""
        selected, verifier = self._require_sign_on(address).provider(provider), secrets.token_urlsafe(VERIFIER_BYTES)
        return await self._client.authorization_url(selected, verifier, redirect_uri), f"{verifier}.{quote(go_to)}"

    async def finish_code_flow(
        self, provider: str, redirect_uri: str, cookie: str, query: Mapping[str, str], address: str
    ) -> SignedIn:
        """Completes the OIDC code flow. Somebody without an operator's role gets the S3 roles of their ID token."""
        sign_on = self._require_sign_on(address)
        selected = sign_on.provider(provider)
        claims, id_token = await self._client.redeem_for_token(selected, cookie.partition(".")[0], redirect_uri, query)
        if self._users is None or parse_return_url(cookie) != FILES:
            try:
                row, _ = await sign_on.sign_in(selected, claims)
                return bearer_of(row), row.name
            except PermissionDenied as error:
                if self._users is None or error.code != "sign_on.no_role":
                    raise
        require_second_factor(claims, selected.settings.second_factors)
        name = choose_display_name(claims)
        if (login := await self._users.assume_roles(selected.name, id_token, claims, name)) is None:
            hint = "ask an administrator to compare `dwctl role list` and `dwctl oidc list` with your ID token"
            raise PermissionDenied("sign_on.no_role", f"{name} has no role", hint=hint, person=name)
        return login

    async def begin_device_flow(self, provider: str, address: str) -> dict[str, Any]:
        """Starts the OIDC device flow. Returns the code and URL for dwctl to show, and a `handle` for polling."""
        selected, verifier = self._require_sign_on(address).provider(provider), secrets.token_urlsafe(VERIFIER_BYTES)
        answer = await self._client.begin_device_flow(selected, verifier)
        shown = ("user_code", "verification_uri", "verification_uri_complete", "interval", "expires_in")
        own = {"provider": selected.name, "handle": f"{verifier}.{answer['device_code']}"}
        return {name: answer[name] for name in shown if name in answer} | own

    async def poll_device_flow(self, provider: str, handle: str, address: str) -> Claims | str:
        verifier, _, device_code = handle.partition(".")
        return await self._client.poll_device_flow(
            self._require_sign_on(address).provider(provider), verifier, device_code
        )

    async def issue_token(self, provider: str, claims: Claims) -> tuple[ApiTokenRow, str]:
        sign_on = self._require_sign_on()
        return await sign_on.sign_in(sign_on.provider(provider), claims)

    def _require_sign_on(self, address: str = "") -> SingleSignOn:
        if self._context.sign_on is None:
            raise NotFound("sign_on.no_provider", "single sign-on is not enabled")
        if address:
            self._enforce_rate_limit(self._calls, address)
        return self._context.sign_on

    def _enforce_rate_limit(self, rates: Rates, address: str) -> None:
        if wait := math.ceil(rates.take(address, self._clock.monotonic())):
            hint = f"wait {counted(wait, 'second')}, or use a link from `dwctl console`"
            raise Busy("console.attempts", "too many sign-in attempts", hint=hint, retry_after_seconds=wait)


def parse_return_url(cookie: str) -> str:
    """Returns the URL to go back to after signing in, which is stored in the OIDC sign-in cookie."""
    return unquote(cookie.partition(".")[2])


def _make_bad_credentials_error() -> Unauthenticated:
    """Returns the same error for every cause, so that an attacker learns nothing."""
    hint = (
        "enter the name of a valid token as the user, and its secret as the key. "
        "An S3 access key works only after `dwctl settings set console.users true` and a restart"
    )
    return Unauthenticated("console.wrong_key", "incorrect user or key", hint=hint)
