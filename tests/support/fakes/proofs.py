"""Ties a test to the alert rules that it fires and resolves. `test_table.py` looks that no rule is left out."""

import functools
import inspect
from collections.abc import Callable
from typing import Any


def proves(*rules: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Fails the test unless its fixture `alerts` saw each of the rules fire and then be resolved."""

    def decorate(test: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(test)
        def plain(**fixtures: Any) -> None:
            test(**fixtures)
            assert set(rules) <= fixtures["alerts"].proven

        @functools.wraps(test)
        async def awaited(**fixtures: Any) -> None:
            await test(**fixtures)
            assert set(rules) <= fixtures["alerts"].proven

        return awaited if inspect.iscoroutinefunction(test) else plain

    return decorate
