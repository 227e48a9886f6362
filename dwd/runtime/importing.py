"""Makes the imports of the `dwd` command cheap. They are most of the time that a daemon needs to start (ADR 0070).

Hazard: `dataclasses._create_fn` is private to Python 3.11 and 3.12. Later versions lack it, and compile all methods of
a class at once; nothing is deferred there.
"""

from __future__ import annotations

import dataclasses
import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from types import FunctionType
from typing import Any

UNWANTED = "rich"
"""structlog imports it when it is installed, for tracebacks in colour that the daemon never prints."""


@contextmanager
def importing() -> Iterator[None]:
    """Makes the imports inside the context cheaper. Use it before the process has other threads.

    The garbage collector neither runs nor ever looks at what is imported, which stays to the end. Each method of a
    dataclass is compiled when it is first used, and most never are.
    """
    with ExitStack() as afterwards:
        gc.disable()
        afterwards.callback(gc.enable)
        afterwards.callback(gc.freeze)
        if UNWANTED not in sys.modules:
            sys.modules[UNWANTED] = None  # type: ignore[assignment]
            afterwards.callback(sys.modules.pop, UNWANTED)
        internals = vars(dataclasses)
        if create := internals.get("_create_fn"):
            internals["_create_fn"] = partial(_DeferredMethod, create)
            afterwards.callback(internals.update, _create_fn=create)
        yield


class _DeferredMethod:
    """Stands for a method of a dataclass, and at its first use gives way to the one that `dataclasses` makes."""

    __slots__ = ("__name__", "_create", "_method")

    def __init__(self, create: Callable[..., FunctionType], name: str, *arguments: Any, **options: Any) -> None:
        self.__name__ = name
        self._create = partial(create, name, *arguments, **options)
        self._method: FunctionType | None = None

    def __get__(self, instance: object, owner: type) -> Any:
        method = self._compiled()
        for base in owner.__mro__:
            if vars(base).get(self.__name__) is self:
                method.__qualname__ = f"{base.__qualname__}.{self.__name__}"
                setattr(base, self.__name__, method)
        return method.__get__(instance, owner)

    def __call__(self, *arguments: object) -> Any:
        """Serves `__repr__`, which `dataclasses` wraps before it puts it into the class."""
        return self._compiled()(*arguments)

    def _compiled(self) -> FunctionType:
        if self._method is None:
            self._method = self._create()
        return self._method
