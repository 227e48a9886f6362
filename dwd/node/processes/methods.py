"""Calls a method of an object in the other process. Its annotations say how arguments and results become JSON."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable
from functools import cache
from types import GenericAlias
from typing import Any, TypeVar, TypeVarTuple, get_type_hints

from pydantic import ConfigDict, TypeAdapter

from dwd.node.processes.calls import Handlers, IpcCall, IpcClient, Verb

Ts = TypeVarTuple("Ts")
R = TypeVar("R")

_JSON = ConfigDict(ser_json_bytes="hex", val_json_bytes="hex", ser_json_inf_nan="constants", hide_input_in_errors=True)


async def invoke(line: IpcClient, method: Callable[[Any, *Ts], Awaitable[R]], *arguments: *Ts) -> R:
    """Raises what the method raises, and Unavailable. It has no deadline, because a process that hangs is killed."""
    given, returned = _adapters(method)
    payload = method.__name__.encode() + b" " + given.dump_json(arguments)
    result: R = returned.validate_json(await line.call(Verb.METHOD, 0, payload, deadline=math.inf))[0]
    return result


def handlers_of(target: object) -> Handlers:
    """Lets the other process invoke the methods of `target`."""

    async def handle(call: IpcCall) -> bytes:
        name, _, arguments = call.payload.partition(b" ")
        method = getattr(type(target), name.decode())
        given, returned = _adapters(method)
        return returned.dump_json((await method(target, *given.validate_json(arguments)),))

    return {Verb.METHOD: handle}


@cache
def _adapters(method: Callable[..., object]) -> tuple[TypeAdapter[Any], TypeAdapter[Any]]:
    """Both are of tuples, because pydantic takes a configuration for a dataclass only inside another type."""
    *given, returned = get_type_hints(method).values()
    shapes: list[Any] = [GenericAlias(tuple, tuple(given)), GenericAlias(tuple, (returned,))]
    return TypeAdapter(shapes[0], config=_JSON), TypeAdapter(shapes[1], config=_JSON)
