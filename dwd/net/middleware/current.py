"""Tracks the current request in a context variable, so that any code can add to the request's audit record.

Outside of a request, nothing is recorded.
"""

from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import TYPE_CHECKING

from dwd.base.errors import InvariantViolation
from dwd.base.formats.audit.copies import AuditCopy
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Request

if TYPE_CHECKING:
    from dwd.net.middleware.guard import Change

CHANGES_CHARACTERS_MAX = 512 * 1024
"""The size limit of the changes recorded for one request.

A limit is needed because a task that the request started may outlive it and keep adding changes.
"""

_current: ContextVar[tuple[Middleware, Request]] = ContextVar("dwd_request")
WRITING: ContextVar[Request] = ContextVar("dwd_writing")
"""The current request, if it may change objects. HTTP APIs set this because it is cheaper than `bind_request`."""


@contextmanager
def bind_request(middleware: Middleware, request: Request) -> Iterator[None]:
    before = _current.set((middleware, request))
    try:
        yield
    finally:
        _current.reset(before)


def has_current_request() -> bool:
    """Returns whether the caller is running inside a request.

    Outside of a request, `record_audit_change` does nothing. The caller can then skip looking up the `before` value.
    """
    return _current.get(None) is not None


def get_current_request() -> Request:
    """Returns the request that is being served."""
    if (current := _current.get(None)) is None:
        raise InvariantViolation("no request is in progress")
    return current[1]


def get_writing_request() -> Request | None:
    """Returns the request on whose behalf objects are changed, if there is one."""
    current = _current.get(None)
    return WRITING.get(None) if current is None else current[1]


def record_audit_change(name: str, before: object, after: object) -> None:
    """Adds a setting's or policy's old and new value to the request's audit record. Neither may hold a secret."""
    if (current := _current.get(None)) is None:
        return
    request = current[1]
    if len(request.before) + len(request.after) < CHANGES_CHARACTERS_MAX:
        between = "\n" if request.after else ""
        request.before += f"{between}{name}={before}"
        request.after += f"{between}{name}={after}"


@contextmanager
def attempt_audit_change(name: str, before: object, after: object) -> Iterator[None]:
    """Like `record_audit_change` for the enclosed commit. The values are taken out again if it raises."""
    if (current := _current.get(None)) is None:
        yield
        return
    request = current[1]
    earlier = request.before, request.after
    record_audit_change(name, before, after)
    try:
        yield
    except BaseException:
        request.before, request.after = earlier
        raise


@contextmanager
def copy_audit_record() -> Iterator[AuditCopy | None]:
    """Yields a copy of the request's audit record, if there is one. The enclosed commit must store it or raise."""
    if (current := _current.get(None)) is None:
        yield None
        return
    middleware, request = current
    yield (copy := middleware.copy_record(request))
    request.audit_copy = copy or request.audit_copy


def wrap_subrequest(effect: Effect, bucket: str, key: str) -> AbstractAsyncContextManager[None]:
    """Checks and audits the enclosed work as access to another object. Raises what `Middleware.wrap_request` raises."""
    if (current := _current.get(None)) is None:
        return nullcontext()
    middleware, request = current
    return middleware.wrap_request(request.create_subrequest(effect, bucket, key))


def guard_change(change: Change) -> AbstractAsyncContextManager[None]:
    """Encloses the commit of a change that may remove protection. Raises what `Guard.wrap` raises."""
    if (current := _current.get(None)) is None or (guard := current[0].guard) is None:
        return nullcontext()
    return guard.wrap(current[1], change)
