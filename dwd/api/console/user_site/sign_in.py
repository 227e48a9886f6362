"""Turns an access key or an ID token into the S3 credentials of a console session."""

import asyncio
import json
import math
import re
from contextlib import suppress

from dwd.api.console.context import UserServices
from dwd.api.console.user_site.sessions import Login, UserSessions, find_credential, record_user
from dwd.base.errors import Busy, PermissionDenied, Unauthenticated
from dwd.base.units import counted
from dwd.base.validation.rates import CALLERS_MAX, Rate, Rates
from dwd.meta.core.control.iam.entities import CLAIMS, GENERATION, LDAP_LOGIN, SECONDS_MAX, Entity
from dwd.net.http.limiter import grouped
from dwd.net.keys.access_keys import is_generated_id
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Request
from dwd.objects.access.principals import ROLE, user_arn
from dwd.objects.iam.issuer import matches_claims
from dwd.objects.iam.oidc import Claims
from dwd.objects.iam.sessions import Issued, SessionRequest
from dwd.objects.s3client.core.requests import Keys

KEY_FAILURES = Rate(per_second=0.1, burst=10)
"""Limits the failures for one key from one address."""
CHOSEN_FAILURES = Rate(per_second=0.2, burst=50)
"""Limits the failures for a key whose secret may be guessable. Strangers cannot exhaust it for the key's owner.

It applies separately to each address that has signed in with the key, to the owner's known networks, and to the rest.
"""
ADDRESS_FAILURES = Rate(per_second=2, burst=200)
"""Limits all failures from one address, which a whole office may share. Successful sign-ins never count."""
SIGNED_IN_SECONDS = 12 * 3_600
ROLES_MAX = 10
KEY_CHARACTERS_MAX = 128
_NOT_IN_SESSION_NAME = re.compile(r"[^\w+=,.@-]", re.ASCII)


class UserSignIn:
    """Signs in S3 users. Its methods raise Unauthenticated, PermissionDenied, Busy and Unavailable."""

    def __init__(self, services: UserServices, sessions: UserSessions, middleware: Middleware) -> None:
        self._services, self._sessions, self._middleware = services, sessions, middleware
        self._view = services.node.meta.view
        self._by_key, self._by_address = Rates(KEY_FAILURES), Rates(ADDRESS_FAILURES)
        self._by_chosen_key = Rates(CHOSEN_FAILURES)
        self._signed_in: dict[str, None] = {}
        """The pairs of an address and a key that have signed in, the most recent last."""

    def is_key(self, access_key: str) -> bool:
        return len(access_key) <= KEY_CHARACTERS_MAX and self._view.access_key(access_key).key is not None

    async def authenticate_key(self, access_key: str, secret: str, address: str) -> Login:
        network = grouped(address)
        pair = f"{network} {access_key[:KEY_CHARACTERS_MAX]}"
        limits = [(self._by_key, pair), (self._by_address, network)]
        if self.is_key(access_key) and self._may_be_chosen(access_key):
            origin = "known" if self._middleware.is_known_network(access_key, address) else "unknown"
            limits.append((self._by_chosen_key, pair if pair in self._signed_in else f"{origin} {access_key}"))
        for rates, caller in limits:
            if wait := math.ceil(rates.take(caller, self._services.node.clock.monotonic())):
                hint = f"wait {counted(wait, 'second')}"
                raise Busy("console.attempts", "too many sign-in attempts", hint=hint, retry_after_seconds=wait)
        for typed in {secret, secret.strip()} if self.is_key(access_key) else ():
            keys = Keys(access_key=access_key, secret_key=typed)
            if credential := await find_credential(self._services.credentials, keys):
                for rates, caller in limits:
                    rates.refund(caller)
                self._remember(pair)
                user = credential.caller.user
                return Login(name=self._view.iam_attributes(Entity.USER, user).get(LDAP_LOGIN, user), keys=keys)
        hint = "enter the ID and the secret of an access key that is enabled and has not expired"
        raise Unauthenticated("console.wrong_key", "incorrect access key or secret", hint=hint)

    async def assume_roles(self, provider: str, id_token: str, claims: Claims, name: str) -> Login | None:
        """Assumes the roles that STS grants to this ID token. Returns None if there is none."""
        issuer, roles = await self._services.load_issuer(), dict[str, Keys]()
        for role in self._view.iam_names(Entity.ROLE, Entity.PROVIDER.reference(provider)):
            await asyncio.sleep(0)
            attributes = self._view.iam_attributes(Entity.ROLE, role)
            if len(roles) < ROLES_MAX and matches_claims(claims, json.loads(attributes.get(CLAIMS, "{}"))):
                request = SessionRequest(
                    role_arn=user_arn(ROLE + role),
                    name=_NOT_IN_SESSION_NAME.sub("-", name),
                    seconds=int(attributes.get(SECONDS_MAX, SIGNED_IN_SECONDS)),
                )
                with suppress(PermissionDenied):
                    roles[role] = get_keys(await issuer.issue_for_web_identity(id_token, request))
        return Login(name=name, keys=next(iter(roles.values())), roles=roles) if roles else None

    async def open_session(self, login: Login, request: Request) -> str:
        """Runs the sign-in through the middleware, and returns the secret for the cookie."""
        if (credential := await find_credential(self._services.credentials, login.keys)) is None:
            raise PermissionDenied("console.ended", "your access was just revoked", hint="ask an administrator")
        record_user(request, credential)
        await self._middleware.admit(request)
        return self._sessions.begin(login, credential)

    def _remember(self, pair: str) -> None:
        self._signed_in.pop(pair, None)
        self._signed_in[pair] = None
        if len(self._signed_in) > CALLERS_MAX:
            del self._signed_in[next(iter(self._signed_in))]

    def _may_be_chosen(self, access_key: str) -> bool:
        return not is_generated_id(access_key) or GENERATION in self._view.iam_attributes(Entity.KEY, access_key)


def get_keys(issued: Issued) -> Keys:
    return Keys(access_key=issued.access_key, secret_key=issued.session.secret, session_token=issued.token)
