"""Runs a scenario of shard jobs in virtual time."""

from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any

from tests.support.fakes.virtual_time import run_mortally


def virtually(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    return wraps(test)(lambda **arguments: run_mortally(test(**arguments)))  # type: ignore[arg-type]
