"""Defines the middleware chain, in which other packages register checks and observers for requests of every API.

An API calls `check_before_auth` before it authenticates, `admit` before the work, `release` before the first byte of
the response, and `finish` once, whatever happened.

Invariants: a bug in a check rejects the request. A failing observer affects neither the request nor other observers.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, nullcontext, suppress
from dataclasses import replace
from itertools import filterfalse
from typing import Protocol

import structlog

from dwd.base.errors import Busy, DwError, PermissionDenied
from dwd.base.formats.audit.copies import AuditCopy
from dwd.net.middleware.guard import Guard
from dwd.net.middleware.refusal_log import RefusalLog
from dwd.net.middleware.request import ALWAYS_RECORDED, CHANGES, Audit, Effect, Interface, Request

BROKEN_OFF = "doors.broken_off"
"""The error code of a request that was canceled or failed with an unexpected exception."""

Check = Callable[[Request], Awaitable[None] | None]
"""A hook that rejects a request by raising DwError.

It may return an awaitable, in order to delay the request or make a remote call.
"""
Demand = Callable[[Request], Audit]
"""A hook that returns the audit level that the request's bucket and object key require. The highest result applies."""
Observer = Callable[[Request], None]
"""A hook that receives each finished request. It must not block, and should not keep the request."""
Condition = Callable[[str], bool]
"""Returns whether a check or demand can affect any S3 request on the named bucket. It may raise DwError.

It may depend only on the settings and on the buckets' configuration, because its result is kept until they change.
"""
Hooks = tuple[Check | Demand, ...]

BUCKET_CHARACTERS_MAX = 64
"""The length at which a client's bucket name is cut before it is cached. No bucket has so long a name."""

_ADMIN, _STRICT, _S3 = Effect.ADMIN, Audit.STRICT, Interface.S3
"""Aliases for enum members, because a global is faster to look up."""
_UNDER_QUOTA = (Effect.POLICY, Effect.QUERY)
_log = structlog.get_logger("dwd.doors")


class AuditHook(Protocol):
    """Writes the audit records that requests must wait for."""

    async def begin(self, request: Request) -> None:
        """Durably records the intent to make a change. Raises Unavailable."""
        ...

    async def conclude(self, request: Request) -> None:
        """Records the outcome. Raises Unavailable if that fails and the record must precede the response."""
        ...


class Suspects:
    """The addresses, networks, credentials and callers that intrusion detection suspects.

    Gateway workers (the extra processes that serve S3) must forward a suspect's requests to the daemon, which runs the
    checks.
    """

    def __init__(self) -> None:
        self.names: frozenset[str] = frozenset()
        self.generation = 0
        self.on_change: Callable[[], None] = lambda: None

    def set(self, names: frozenset[str]) -> None:
        if names != self.names:
            self.names, self.generation = names, self.generation + 1
            self.on_change()


class Middleware:
    """The middleware chain of one process. An empty chain admits every request."""

    def __init__(self) -> None:
        self.screens: list[Check] = []
        """The checks that run before authentication. They see the address and the claimed credential."""
        self.checks: list[Check] = []
        """The checks that run between authentication and the work, for a request and each of its subrequests."""
        self.masks: list[Callable[[Request], DwError | None]] = []
        """Hooks that run after failed authentication. They may return a substitute error that hides the reason."""
        self.demands: list[Demand] = []
        self.conditions: dict[Check | Demand, Condition] = {}
        """Says to which buckets a check or demand applies. One without a condition runs for every request."""
        self.idle_hooks: Mapping[str, Hooks] | None = None
        """The cached results of `list_idle_hooks`, by bucket. Without this cache, every hook runs."""
        self.quotas: list[Check] = []
        """The checks that run last, for audited buckets and for requests with the effect POLICY or QUERY."""
        self.admin_checks: list[Check] = []
        """The checks that run last, and only for administrative requests."""
        self.observers: list[Observer] = []
        """The callbacks that see each request and subrequest once, even if refused. See also `Request.count`."""
        self.sampling_secret = b""
        """The secret that selects which objects a gateway worker names when it reports many requests as one.

        If it is empty, the workers report each request separately.
        """
        self.is_known_network: Callable[[str, str], bool] = lambda _credential, _address: False
        """Returns whether a credential's owner has recently signed in from the network of an address."""
        self.suspects = Suspects()
        self.refusals = RefusalLog()
        self.witness: AuditHook | None = None
        self.copy_record: Callable[[Request], AuditCopy | None] = lambda _request: None
        """Returns the audit record for a command of the request to store with its change, if there is one."""
        self.guard: Guard | None = None

    def add_check(self, check: Check, applies: Condition) -> None:
        """Adds a check that S3 requests skip on the buckets to which it does not apply."""
        self.checks.append(check)
        self.conditions[check] = applies

    def add_demand(self, demand: Demand, applies: Condition) -> None:
        """Adds a demand that S3 requests skip on the buckets to which it does not apply."""
        self.demands.append(demand)
        self.conditions[demand] = applies

    def list_idle_hooks(self, bucket: str) -> Hooks:
        """Returns the checks and demands that cannot affect an S3 request on the bucket. Raises DwError."""
        return tuple(hook for hook, applies in self.conditions.items() if not applies(bucket))

    async def check_before_auth(self, request: Request) -> None:
        """Runs the checks that precede authentication, and propagates their errors."""
        if self.screens:
            await _run_checks(self.screens, request)

    async def admit(self, request: Request) -> None:
        """Runs the checks that follow authentication, and propagates their errors.

        Raises Unavailable if a required audit record cannot be written.
        """
        await _run_checks(filterfalse(self._find_idle_hooks(request).__contains__, self.checks), request)
        if request.effect is _ADMIN:  # no demand may keep operators from repairing the audit log
            await _run_checks(self.admin_checks, request)
        elif request.bucket:
            # A check may have waited for the bucket's configuration to arrive, so the idle hooks are looked up again.
            for demand in filterfalse(self._find_idle_hooks(request).__contains__, self.demands):
                if (audit := demand(request)) > request.audit:
                    request.audit = audit
        if request.audit or request.effect in _UNDER_QUOTA:
            await _run_checks(self.quotas, request)
            if request.audit is _STRICT and self.witness is not None and _is_mutation(request):
                await self.witness.begin(request)

    def guard_call(self, request: Request) -> AbstractAsyncContextManager[None]:
        """Encloses the work of an admitted request. Raises SafetyRefused if an admin call must wait for approval."""
        is_guarded = request.message is not None and request.effect in CHANGES
        return self.guard.wrap(request) if is_guarded and self.guard is not None else nullcontext()

    async def check_again(self, request: Request) -> None:
        """Reruns the checks for a request in progress, and propagates their errors. Records nothing."""
        for check in self.checks:
            with suppress(Busy):  # being rate-limited does not revoke access
                await _run_checks([check], replace(request))

    async def release(self, request: Request) -> None:
        """Waits until the outcome's audit record is written, if that record must precede the response.

        Raises Unavailable.
        """
        if self.witness is not None and (request.audit is _STRICT or request.effect in ALWAYS_RECORDED):
            await self.witness.conclude(request)

    def mask_auth_error(self, request: Request) -> DwError | None:
        """Returns a substitute error that hides why authentication failed, if a hook in `masks` supplies one."""
        hidden = (mask(request) for mask in self.masks if request.unproven)
        return next((instead for instead in hidden if instead is not None), None)

    def finish(self, request: Request) -> None:
        """Passes the finished request to every observer, and logs their failures."""
        for observer in self.observers:
            try:
                observer(request)
            except Exception:  # noqa: BLE001 - the request is over, and the other observers must still see it
                _log.exception("a request observer failed", request_id=request.id)

    def refuse(self, request: Request, error: DwError) -> None:
        """Marks a request as rejected with `error`, and passes it to the observers."""
        request.refused = True
        request.fail(error)
        self.finish(request)

    @contextmanager
    def record_denials(self, request: Request) -> Iterator[None]:
        """Finishes the request as refused if the `with` block raises PermissionDenied."""
        try:
            yield
        except PermissionDenied as error:
            self.refuse(request, error)
            raise

    @asynccontextmanager
    async def wrap_request(self, request: Request) -> AsyncIterator[None]:
        """Wraps a request's work with `admit`, `guard_call`, `release` and `finish`. Respond after the block."""
        try:
            await self.admit(request)
            try:
                async with self.guard_call(request):
                    yield
            except DwError as error:
                request.fail(error)
                await self.release(request)
                raise
            await self.release(request)
        except DwError as error:
            request.fail(error)
            raise
        except BaseException:
            request.code = BROKEN_OFF
            raise
        finally:
            self.finish(request)

    def _find_idle_hooks(self, request: Request) -> Hooks:
        if request.door is not _S3 or request.message is not None or self.idle_hooks is None:
            return ()
        try:
            return self.idle_hooks[request.bucket[:BUCKET_CHARACTERS_MAX]]
        except DwError:  # each hook knows what to do without the cluster's state
            return ()


def _is_mutation(request: Request) -> bool:
    """Returns whether the request changes data, or is a subrequest of one that does.

    For example, reading the source of a copy counts, because the data is copied before the response is sent.
    """
    return request.effect in CHANGES or (request.whole is not None and request.whole.effect in CHANGES)


async def _run_checks(checks: Iterable[Check], request: Request) -> None:
    try:
        for check in checks:
            if (waiting := check(request)) is not None:
                await waiting
    except DwError:
        request.refused = True
        raise
