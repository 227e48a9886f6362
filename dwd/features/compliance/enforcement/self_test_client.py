"""Sends forbidden requests to this node's own APIs, to test that they are refused.

The client's access key exists only in this node's memory, for one self-test. The key's user owns nothing, and the
requests name only objects that do not exist. A self-test therefore changes and reveals no data, even if all enforcement
fails.
"""

import secrets
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from enum import Enum, auto

import aiohttp
from yarl import URL

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.formats.compliance import REFUSAL, CheckId, NotRefused
from dwd.base.frozen import frozen
from dwd.features.compliance.enforcement.core.grants import Grant, GrantRole, Holder, Purpose
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.net.http.egress import open_local_session
from dwd.net.keys.access_keys import new_access_key
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Request
from dwd.objects.authentication import Credential
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys, Signer
from dwd.objects.s3client.core.requests import Request as S3Request
from dwd.objects.values import Caller

NAME = "dwd:canary"
"""The identity that self-tests use. It cannot collide with a real name, because those cannot contain a colon."""
PREFIX = ".dwd-canary/"
HEADER = "x-dwd-canary"
ATTEMPT_SECONDS = 15.0
_OPERATOR = f"operator/{NAME}"

AdminCall = Callable[[str, Mapping[str, object], bool], Awaitable[None]]
"""A callback that runs an admin API call through the API's checks, as the operator NAME.

It takes the method, its fields, and whether to execute the method after the checks. If the call is refused, it raises
that error.
"""


class Persona(Enum):
    """The identities that a self-test can assume. Each also has the rights of the identities listed before it."""

    STRANGER = auto()
    """Sends unsigned requests."""
    SHARED_KEY = auto()
    PERSON = auto()
    """The access key is assigned to a person."""
    GRANTED = auto()
    """The person also has a grant for the objects under PREFIX, with role `custodian` and purpose `operations`."""
    OWNER = auto()
    """The bucket's own access rules allow this caller. Its writes must carry `If-Match`, so that they fail."""


@frozen
class S3Endpoint:
    """This node's S3 listener. `pin` returns the SHA-256 of its certificate, or nothing without TLS."""

    address: Callable[[], Awaitable[str]]
    region: str
    pin: Callable[[], bytes]


@frozen
class Answer:
    """A response. `code` is the error code, and `admitted` says whether the request passed all middleware checks."""

    code: str
    admitted: bool
    request_id: str = ""

    def require(self, expected: CheckId | str, what: str) -> str:
        """Checks that the request was refused with the expected error, and returns a sentence that says so.

        `what` describes the request. Raises NotRefused if the request was admitted, or Unavailable after an unrelated
        failure.
        """
        if self.code == (REFUSAL + expected if isinstance(expected, CheckId) else expected):
            return f"{what} was rejected ({self.code})"
        if self.admitted:
            raise NotRefused("compliance.not_refused", f"{what} was not rejected", hint="report this as a dwd bug")
        hint = "fix that error, then run `dwctl compliance test`"
        raise Unavailable("compliance.came_between", f"the self-test failed early with {self.code}", hint=hint)


def self_test_key() -> str:
    return PREFIX + secrets.token_hex(16)


class SelfTestClient:
    """Runs one self-test at a time."""

    def __init__(
        self,
        *,
        middleware: Middleware,
        access: GrantStore,
        sessions: Sessions,
        clock: Clock,
        keys: dict[str, Credential],
        endpoint: S3Endpoint,
        admin: AdminCall,
    ) -> None:
        self._middleware, self._access, self._sessions, self._clock = middleware, access, sessions, clock
        self.keys, self.endpoint, self._admin = keys, endpoint, admin

    async def s3(self, persona: Persona, bucket: str, request: S3Request, *, plain: bool = False) -> Answer:
        """Sends one S3 request with a temporary access key. Raises as `send` does."""
        with self.issue_temporary_keys(persona, bucket) as keys:
            return await self.send(None if persona is Persona.STRANGER else keys, bucket, request, plain=plain)

    @contextmanager
    def issue_temporary_keys(self, persona: Persona, bucket: str) -> Iterator[Keys]:
        key = new_access_key()
        caller = Caller(user=NAME, access_key=key.id, admin=persona is Persona.OWNER)
        self.keys[key.id] = Credential(caller=caller, secret=key.secret)
        if persona.value >= Persona.PERSON.value:
            self._access.canary_holders[key.id] = Holder(person=NAME)
        try:
            with self._grant_temporarily(bucket if persona.value >= Persona.GRANTED.value else ""):
                yield Keys(access_key=key.id, secret_key=key.secret)
        finally:
            del self.keys[key.id]
            self._access.canary_holders.pop(key.id, None)

    async def send(
        self, keys: Keys | None, bucket: str, request: S3Request, *, plain: bool = False, presigned: bool = False
    ) -> Answer:
        """Sends a request over the network. Raises Unavailable if the listener is unreachable or fails."""
        endpoint, address, now = self.endpoint, await self.endpoint.address(), self._clock.unix_ms() // 1_000
        pin = endpoint.pin()
        if not (plain or pin):
            hint = "run `dwctl certificate set`"
            raise Unavailable(
                "compliance.no_tls", "S3 has no TLS, so all requests are rejected before this check", hint=hint
            )
        place = ServerAddress(endpoint=f"{'http' if plain else 'https'}://{address}", region=endpoint.region)
        signer, mark = Signer(bucket), secrets.token_hex(16)
        signed = signer.sign(request, place, keys or Keys(access_key="", secret_key=""), unix_seconds=now)
        if keys is None:
            signed = replace(signed, headers={})
        elif presigned:
            url = signer.presign(request, place, keys, unix_seconds=now, lasts_seconds=60)
            signed = replace(signed, url=url, headers={})
        with self._trace_request(mark) as (seen, admitted):
            try:
                async with (
                    open_local_session(timeout=aiohttp.ClientTimeout(total=ATTEMPT_SECONDS)) as session,
                    session.request(
                        signed.method,
                        URL(signed.url, encoded=True),
                        headers={**signed.headers, HEADER: mark},
                        data=signed.document or None,
                        ssl=aiohttp.Fingerprint(pin) if pin and not plain else True,
                        allow_redirects=False,
                    ) as response,
                ):
                    status = response.status
            except (aiohttp.ClientError, OSError) as error:
                if plain and pin and not seen and _is_hung_up(error):
                    return Answer(code=REFUSAL + CheckId.TLS, admitted=False)  # the listener speaks TLS only
                raise Unavailable("compliance.no_door", "the self-test cannot reach S3 on its own node") from error
        if status >= 500 or status == 307:
            raise Unavailable("compliance.door_failed", f"S3 returned {status} to the self-test")
        if not seen:
            return Answer(code="", admitted=True)
        return Answer(code=seen[0].code if status >= 400 else "", admitted=bool(admitted), request_id=seen[0].id)

    async def call(
        self, method: str, fields: Mapping[str, object], *, carry_out: bool = False, idle_ms: int = 0
    ) -> Answer:
        """Calls the admin API as an operator who has been idle for `idle_ms`.

        The operator has a temporary grant for the bucket in `fields`. The call passes through the API's checks, but it
        is executed only if `carry_out` is set.
        """
        self._sessions.canaries[_OPERATOR] = self._clock.unix_ms() - idle_ms
        try:
            with self._grant_temporarily(str(fields.get("bucket", ""))):
                await self._admin(method, fields, carry_out)
        except DwError as error:
            return Answer(code=error.code, admitted=False)
        finally:
            del self._sessions.canaries[_OPERATOR]
        return Answer(code="", admitted=True)

    @contextmanager
    def _grant_temporarily(self, bucket: str) -> Iterator[None]:
        self._access.canary_grant = Grant(
            id="canary",
            bucket=bucket,
            person=NAME,
            role=GrantRole.CUSTODIAN,
            purpose=Purpose.OPERATIONS,
            prefix=PREFIX,
        )
        try:
            yield
        finally:
            self._access.canary_grant = None

    @contextmanager
    def _trace_request(self, mark: str) -> Iterator[tuple[list[Request], list[Request]]]:
        """Yields two lists that trace the request carrying `mark`.

        The request is added to the first list when it enters the middleware, and to the second once it passes all
        checks.
        """
        middleware = self._middleware
        seen: list[Request] = []
        admitted: list[Request] = []

        def record_arrival(request: Request) -> None:
            if request.headers.get(HEADER) == mark:
                request.canary = True
                seen.append(request)

        def record_admission(request: Request) -> None:
            if request in seen:
                admitted.append(request)

        # These are new lists, because other requests are walking through the old ones.
        middleware.screens, middleware.checks = (
            [record_arrival, *middleware.screens],
            [*middleware.checks, record_admission],
        )
        try:
            yield seen, admitted
        finally:
            middleware.screens = [hook for hook in middleware.screens if hook is not record_arrival]
            middleware.checks = [hook for hook in middleware.checks if hook is not record_admission]


def _is_hung_up(error: Exception) -> bool:
    return not isinstance(error, aiohttp.ClientConnectorError | TimeoutError)
