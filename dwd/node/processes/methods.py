"""Implements remote method calls between the daemon and a child process.

Arguments and results are encoded as JSON according to the method's type annotations.
"""

import math
from collections.abc import Awaitable, Callable
from functools import cache
from types import GenericAlias
from typing import Any, get_type_hints

from pydantic import ConfigDict, TypeAdapter

from dwd.node.processes.calls import Handlers, IpcCall, IpcClient, Verb

_JSON = ConfigDict(
    ser_json_bytes="base64", val_json_bytes="base64", ser_json_inf_nan="constants", hide_input_in_errors=True
)
"""Bytes are sent as base64, because pydantic's hex encoding is too slow for megabytes on the event loop."""


async def invoke[*Ts, R](line: IpcClient, method: Callable[[Any, *Ts], Awaitable[R]], *arguments: *Ts) -> R:
    """Calls `method` in the other process. Raises what the method raises, or Unavailable.

    There is no deadline, because a process that hangs is killed.
    """
    arguments_adapter, result_adapter = _make_adapters(method)
    payload = method.__name__.encode() + b" " + arguments_adapter.dump_json(arguments)
    result: R = result_adapter.validate_json(await line.call(Verb.METHOD, 0, payload, deadline=math.inf))[0]
    return result


def make_method_handlers(target: object) -> Handlers:
    """Lets the other process invoke the methods of `target`."""

    async def handle(call: IpcCall) -> bytes:
        name, _, arguments = call.payload.partition(b" ")
        method = getattr(type(target), name.decode())
        arguments_adapter, result_adapter = _make_adapters(method)
        return result_adapter.dump_json((await method(target, *arguments_adapter.validate_json(arguments)),))

    return {Verb.METHOD: handle}


@cache
def _make_adapters(method: Callable[..., object]) -> tuple[TypeAdapter[Any], TypeAdapter[Any]]:
    """Returns the JSON adapters for a method's arguments and result.

    Both wrap tuples, because pydantic accepts a configuration for a dataclass only inside another type.
    """
    *argument_types, result_type = get_type_hints(method).values()
    shapes: list[Any] = [GenericAlias(tuple, tuple(argument_types)), GenericAlias(tuple, (result_type,))]
    return TypeAdapter(shapes[0], config=_JSON), TypeAdapter(shapes[1], config=_JSON)
