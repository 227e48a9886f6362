"""Rejects requests that the enabled compliance frameworks forbid. Every API runs this check after authentication.

Invariants:
* decisions use this node's cached copy of the cluster state. The control Raft group is asked only if a stale copy could
  cause a wrong refusal;
* an operator's call that touches no object needs no access grant, and its token need not be assigned to a person. The
  compliance rules therefore cannot lock operators out of administering the cluster.
"""

from collections.abc import Awaitable

from dwd.base.clock import Clock
from dwd.base.errors import PermissionDenied
from dwd.base.formats.compliance import PURPOSE_HEADER, REFUSAL, CheckId, Framework
from dwd.base.limits import CALL_SECONDS
from dwd.features.compliance.enforcement.core.grants import Grant, Holder, Need, Purpose
from dwd.features.compliance.enforcement.core.switches import Guard, Switches, refusal
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.guards import get_enabled_frameworks
from dwd.features.compliance.enforcement.safeguards import Safeguards, require_encrypted
from dwd.features.compliance.enforcement.sessions import SIGN_IN_HEADER, Sessions
from dwd.features.compliance.metrics import REFUSED
from dwd.meta.client import MetaClient
from dwd.net.middleware.request import OF_OBJECTS, Effect, Interface, Request
from dwd.objects.s3protocol.checksums import KIND_OF_HEADER

TLS_VERSIONS = frozenset({"1.2", "1.3"})
_WITH_SESSIONS = frozenset({Interface.GRPC, Interface.REST})
"""The APIs whose idle sessions are ended here.

The console and PostgreSQL end their own sessions. A runbook continues without the operator who started it, and S3 has
no sessions.
"""
_NEED_A_SESSION = frozenset({Effect.ADMIN, Effect.INSPECT, Effect.POLICY})
_UNATTENDED = frozenset(
    {
        "Operators/RenewOperator",
        "Runbooks/ClaimRunbookScript",
        "Runbooks/ReportRunbookScript",
        "Runbooks/AbandonRunbookScript",
    }
)
"""The methods that dwctl calls automatically. They do not count as a person's activity."""
_ISSUE = "Operators/IssueOperator"
"""The method of `dwd operator-issue`. Its caller has a node's keys, and so could read every TOTP secret anyway."""
_READ_EFFECTS = frozenset({Effect.LIST, Effect.READ})
_PRESENCE = "Admin/StatObject"
"""The only read of protected objects that runbooks may make. They use it to confirm that a restore worked."""
_BEYOND_ITS_KEY = "Admin/ListNeighbours"
_UPLOADS = frozenset({"PutObject", "UploadPart", "put_blob"})
_S3_DIGESTS = ("content-md5", "x-amz-trailer", *KIND_OF_HEADER)
_REST_DIGESTS = ("content-md5", "content-digest")
"""The headers that each API verifies against the body."""
_COPIES = frozenset({"CopyObject", "UploadPartCopy"})


class Enforcer:
    """Enforces the enabled frameworks. The API middleware calls `check` for each request."""

    def __init__(
        self, *, meta: MetaClient, clock: Clock, access: GrantStore, sessions: Sessions, safeguards: Safeguards
    ) -> None:
        self._meta, self._view, self._clock = meta, meta.view, clock
        self._access, self._sessions, self._safeguards = access, sessions, safeguards

    def check(self, request: Request) -> Awaitable[None] | None:
        """Raises PermissionDenied for a forbidden request, or returns an awaitable that finishes the check."""
        switches = get_enabled_frameworks(self._view)
        if not switches.scopes:
            return None if request.door is Interface.S3 else self._check_session(request, {}, switches)
        guard = switches.checks_for(request.bucket)
        waiting = None if request.door is Interface.S3 else self._check_session(request, guard, switches)
        writes = request.effect is Effect.WRITE and request.who  # anonymous callers are refused anyway
        if waiting is None and guard and writes and self._view.bucket(request.bucket) is None:
            waiting = self._refresh_buckets()
        if waiting is not None:
            return self._wait_and_enforce(waiting, request, guard, switches)
        self._enforce(request, guard, switches)
        return None

    async def _wait_and_enforce(
        self, waiting: Awaitable[None], request: Request, guard: Guard, switches: Switches
    ) -> None:
        await waiting
        self._enforce(request, guard, switches)

    async def _refresh_buckets(self) -> None:
        """Refreshes the cached cluster state, because another node may have just created the bucket unencrypted."""
        await self._meta.refresh_view(deadline=self._clock.monotonic() + CALL_SECONDS)

    def _check_session(self, request: Request, guard: Guard, switches: Switches) -> Awaitable[None] | None:
        """Checks and extends the caller's session. Reads of cluster state, such as monitoring, are exempt."""
        framework = switches.anywhere.get(CheckId.LOGOFF)
        if request.action == _ISSUE and self._sessions.is_enrolled(operator := f"operator/{request.target}"):
            return self._sessions.start(operator)
        if request.effect is not Effect.LOOK and self._sessions.is_enrolled(request.who):
            return self._check_enrolled(request, framework)
        return self._check_unenrolled(request, guard, framework)

    def _check_unenrolled(self, request: Request, guard: Guard, framework: Framework | None) -> Awaitable[None] | None:
        effect = request.effect
        if framework is None or request.door not in _WITH_SESSIONS or request.action in _UNATTENDED:
            return None
        if effect not in _NEED_A_SESSION and not (effect in OF_OBJECTS and CheckId.LOGOFF in guard):
            return None
        subject = f"token/{request.credential}" if request.credential else request.who
        if not subject.startswith(("token/", "operator/")):
            return None
        if request.headers.get(SIGN_IN_HEADER) == "yes":
            request.notes += "signed-in "
            return self._sessions.sign_in(subject, framework)
        return self._sessions.record_activity(subject, framework)

    def _check_enrolled(self, request: Request, framework: Framework | None) -> Awaitable[None] | None:
        """Checks the session of a caller with a second factor. Compliance/SignIn verifies its own code."""
        if request.action == "SignIn":
            if request.door is Interface.POSTGRES:  # a pool that reconnects must not keep the session alive
                return self._sessions.require_active(request.who)
            return self._sessions.sign_in_with_code(request.who, framework, request.totp)
        has_session = request.door in _WITH_SESSIONS or request.door is Interface.POSTGRES
        if not has_session or request.action in _UNATTENDED or request.action == "Compliance/SignIn":
            return None
        return self._sessions.record_activity(request.who, framework)

    def _enforce(self, request: Request, guard: Guard, switches: Switches) -> None:
        try:
            if guard and _is_data_request(request):
                _require_secure_access(request, guard)
                self._check_data_access(request, guard, switches)
            if request.effect is Effect.ADMIN or request.effect is Effect.POLICY or request.message is not None:
                self._safeguards.check(request, switches)
        except PermissionDenied as error:
            if not request.canary:
                REFUSED.add(1, check=error.code.removeprefix(REFUSAL))
            raise

    def _check_data_access(self, request: Request, guard: Guard, switches: Switches) -> None:
        if CheckId.UNIQUE_USER in guard:
            holder = self._access.require_person(request, guard[CheckId.UNIQUE_USER])
            request.notes += f"person={holder.person}"
            if CheckId.PURPOSE in guard and request.effect in OF_OBJECTS and request.bucket:
                grant = self._find_grant(request, holder)
                request.purpose = grant.purpose.value
                request.notes += f" {'break-glass' if grant.purpose is Purpose.EMERGENCY else 'grant'}={grant.id}"
        if request.effect is Effect.WRITE:
            require_encrypted(self._view.bucket(request.bucket), guard)
            _require_digest(request, guard)
        elif request.whole is not None and request.action in _COPIES:
            self._safeguards.check_copy_target(request.bucket, request.whole.bucket, switches)

    def _find_grant(self, request: Request, holder: Holder) -> Grant:
        purpose = request.headers.get(PURPOSE_HEADER) or holder.purpose or ""
        key = "" if request.action == _BEYOND_ITS_KEY else request.key
        user = self._access.find_directory_user(request.who)
        return self._access.grant_for(Need(holder.person, request.bucket, request.effect, key, purpose, user))


def _is_data_request(request: Request) -> bool:
    """Returns whether the request is a client's bucket request, or an operator's request that accesses objects."""
    if request.door is Interface.S3 or request.effect in OF_OBJECTS:
        return True
    return request.door is Interface.REST and bool(request.bucket) and "/" not in request.action


def _require_secure_access(request: Request, guard: Guard) -> None:
    if not request.who:
        hint = "sign the request with your own key"
        raise refusal(CheckId.ANONYMOUS, None, "requests without credentials are not allowed", hint=hint)
    if request.tls_version not in TLS_VERSIONS and not request.proxied and request.door is not Interface.RUNBOOK:
        if request.door is Interface.POSTGRES:
            hint = "set sslmode=verify-full; the node needs [tls] postgres_certificate"
            raise refusal(CheckId.TLS, guard[CheckId.TLS], "connections without TLS are not allowed", hint=hint)
        hint = "use https://; the node needs a certificate configured under [tls]"
        raise refusal(CheckId.TLS, guard[CheckId.TLS], "plain HTTP is not allowed", hint=hint)
    if request.presigned and CheckId.EGRESS in guard:
        what = "presigned links and forms are not allowed, because anyone can use them"
        raise refusal(CheckId.EGRESS, guard[CheckId.EGRESS], what, hint="sign the request with your own key")
    reads = request.door is Interface.RUNBOOK and request.effect in _READ_EFFECTS and request.action != _PRESENCE
    if reads and request.bucket and CheckId.EGRESS in guard:
        what = "runbooks cannot list or read these objects, because all operators can see the run's record"
        raise refusal(CheckId.EGRESS, guard[CheckId.EGRESS], what, hint="send the request directly")


def _require_digest(request: Request, guard: Guard) -> None:
    if CheckId.VALIDATION not in guard or request.action not in _UPLOADS:
        return
    payload = request.headers.get("x-amz-content-sha256", "UNSIGNED") if request.door is Interface.S3 else "UNSIGNED"
    verified = _S3_DIGESTS if request.door is Interface.S3 else _REST_DIGESTS
    if "UNSIGNED" in payload and not any(request.headers.get(name, "").strip() for name in verified):
        hint = "send Content-MD5 or x-amz-checksum-*, or sign the payload; with the REST API, send Content-Digest"
        raise refusal(CheckId.VALIDATION, guard[CheckId.VALIDATION], "uploads require a checksum", hint=hint)
