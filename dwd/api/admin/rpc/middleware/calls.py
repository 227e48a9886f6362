"""Describes an admin API call as a `Request`, and executes it inside the middleware chain."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, MutableSequence
from contextlib import aclosing
from typing import Any

from google.protobuf.message import Message

from dwd.api.admin.rpc.middleware.fields import encode_audited_fields
from dwd.api.plugins.access import EVERYBODY, PREFIX
from dwd.api.plugins.registry import METHODS
from dwd.meta.commit_notes import report_commits
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.current import bind_request
from dwd.net.middleware.request import OF_OBJECTS, Effect, Request

_NAME_A_BUCKET = frozenset({"Admin/CreateBucket", "Admin/DeleteBucket", "Admin/GetBucket", "Keys/SetBucketAtRest"})
_WITH_FIELDS = frozenset({Effect.ADMIN, Effect.POLICY, Effect.INSPECT})
_TARGETS = ("name", "id", "job", "kind", "user", "node", "ids", "matchers", "runbook")
"""The message fields that can name an audit event's target. The first one that is set is used."""


def effect_of(method: str) -> Effect:
    """Returns the method's effect: the category, such as read or admin, that decides how calls are audited.

    If a method declares no effect, one is inferred. A method that every role may call gets LOOK, the category for
    reading cluster state. Any other method gets INSPECT if its name starts with Get, List or Show, and otherwise ADMIN.
    A method without a declared effect is therefore audited unless every role may call it.
    """
    access = METHODS[PREFIX + method]
    if access.effect is not None:
        return access.effect
    if access.roles == EVERYBODY:
        return Effect.LOOK
    return Effect.INSPECT if method.partition("/")[2].startswith(("Get", "List", "Show")) else Effect.ADMIN


def build_request(caller: Request, method: str) -> Request:
    """Returns the request for a method such as "Admin/CreateUser"."""
    return caller.create_sibling(method, effect_of(method))


def populate_request(request: Request, message: Message) -> None:
    """Copies the bucket, key and other details of a gRPC message into `request`.

    For a stream, pass the first message.
    """
    request.message = message
    header: Any = getattr(message, "head", None)
    if not isinstance(header, Message):
        header = message
    if request.action in _NAME_A_BUCKET or _get_text(header, "holder") == "bucket":
        request.bucket = header.name
    elif getattr(header, "is_bucket", False):
        request.bucket = header.what
    else:
        request.bucket = _get_text(header, "bucket") or getattr(header, "arguments", {}).get("bucket", "")
    request.key, request.version = _get_text(header, "key") or _get_text(header, "prefix"), _get_text(header, "version")
    if request.effect is Effect.WRITE:
        request.size = getattr(header, "size", 0)
    if request.effect in _WITH_FIELDS or request.action == "Browsing/ShareObject":
        request.fields = encode_audited_fields(message)
    if request.effect not in OF_OBJECTS:
        request.target = next(
            (text for name in _TARGETS if (text := _get_target(header, name)) not in {"", request.bucket}), ""
        )


async def run_unary(
    middleware: Middleware, request: Request, message: Message, behaviour: Callable[[Any], Awaitable[Any]]
) -> Any:
    """Runs a unary method inside the middleware chain. Raises whatever the middleware or the method raises."""
    populate_request(request, message)
    async with middleware.wrap_request(request):
        with bind_request(middleware, request), report_commits():
            return await behaviour(message)


async def run_client_stream(
    middleware: Middleware,
    request: Request,
    messages: AsyncIterator[Message],
    behaviour: Callable[[Any], Awaitable[Any]],
) -> Any:
    """Runs a client-streaming method inside the middleware chain. Raises the same errors as `run_unary`."""
    first = await anext(messages, None)

    async def replay() -> AsyncIterator[Message]:
        if first is not None:
            yield first
            async for message in messages:
                yield message

    if first is not None:
        populate_request(request, first)
    async with middleware.wrap_request(request):
        with bind_request(middleware, request), report_commits():
            return await behaviour(replay())


async def run_server_stream(
    middleware: Middleware, request: Request, message: Message, behaviour: Callable[[Any], AsyncGenerator[Any]]
) -> AsyncGenerator[Any]:
    """Runs a server-streaming method inside the middleware chain. Raises the same errors as `run_unary`.

    The middleware finishes and reports the request before the first reply is yielded.
    """
    populate_request(request, message)
    async with aclosing(behaviour(message)) as answers:
        async with middleware.wrap_request(request):
            with bind_request(middleware, request), report_commits():
                answer = await anext(answers, None)
        while answer is not None:
            yield answer
            with report_commits():
                answer = await anext(answers, None)


def _get_target(message: Message, name: str) -> str:
    """Returns a field's text, the texts of a list, or the name in a nested message."""
    value = getattr(message, name, "")
    if isinstance(value, Message):
        return _get_text(value, "name")
    if isinstance(value, MutableSequence):
        return " ".join(item for item in value if isinstance(item, str))
    return _get_text(message, name)


def _get_text(message: Message, name: str) -> str:
    value = getattr(message, name, "")
    return value if isinstance(value, str) else ""
