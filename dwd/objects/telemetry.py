"""What is measured and traced of the verbs that read and change objects."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Concatenate, ParamSpec, TypeVar

from dwd.base.errors import (
    AlreadyExists,
    Conflict,
    DwError,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    Unauthenticated,
)
from dwd.objects.context import Context
from dwd.runtime.observability import tracing
from dwd.runtime.observability.metrics import Audience, counter, histogram

P = ParamSpec("P")
R = TypeVar("R")

_OF_CALLERS = (InvalidArgument, NotFound, AlreadyExists, Conflict, Unauthenticated, PermissionDenied)

_SECONDS = histogram(
    "dwd.objects.operation.duration",
    "Time of an operation on objects, by whichever door it came",
    "s",
    labels=("operation",),
    needed_by=Audience.ON_CALL,
)
_ERRORS = counter(
    "dwd.objects.errors",
    "Operations on objects that failed through no fault of the caller",
    "{error}",
    labels=("operation", "code"),
    needed_by=Audience.ON_CALL,
)


def measured(
    operation: str, verb: Callable[Concatenate[Context, P], Awaitable[R]], context: Context
) -> Callable[P, Coroutine[Any, Any, R]]:
    """Returns the verb bound to its context. Each call is timed, and is a span of its request."""
    step = f"objects.{operation}"

    async def call(*arguments: P.args, **named: P.kwargs) -> R:
        began = context.clock.monotonic()
        try:
            with tracing.span(step):
                return await verb(context, *arguments, **named)
        except DwError as error:
            if not isinstance(error, _OF_CALLERS):
                _ERRORS.add(operation=operation, code=error.code)
            raise
        finally:
            _SECONDS.record(context.clock.monotonic() - began, operation=operation)

    return call
