"""Provides backward compatibility for callers and subclasses that use the parameters of earlier releases."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import lru_cache, partial, wraps
from inspect import Parameter, ismethod, signature
from typing import Any, TypeVar, cast

T = TypeVar("T")
Method = TypeVar("Method", bound=Callable[..., object])


def accept_former_keywords(**current_names: str) -> Callable[[T], T]:
    """Returns a decorator that lets a class or a synchronous function accept the former names of its keywords.

    Pass each rename as FORMER="CURRENT".
    """

    def decorate(target: T) -> T:
        if not isinstance(target, type):
            return cast("T", _rename_keywords(target, current_names))
        kind: Any = target
        kind.__init__ = _rename_keywords(kind.__init__, current_names)
        return cast("T", kind)

    return decorate


def bind_new_keywords(method: Method, /, **keywords: object) -> Method:
    """Binds keyword arguments, unless the method is an override that was written before those parameters existed.

    Such an override runs without the arguments, so use this only where the earlier behavior is still correct.
    """
    return cast("Method", partial(method, **keywords)) if accepts_keywords(method, *keywords) else method


def accepts_keywords(method: Callable[..., object], *names: str) -> bool:
    """Returns whether the method can be called with these keyword arguments."""
    if ismethod(method):
        return _has_parameters(method.__func__, *names)
    return _has_parameters.__wrapped__(method, *names)  # a cache would keep the arguments of a partial alive


@lru_cache(maxsize=64)
def _has_parameters(function: Callable[..., object], *names: str) -> bool:
    parameters = signature(function).parameters
    takes_any = any(parameter.kind is Parameter.VAR_KEYWORD for parameter in parameters.values())
    return takes_any or parameters.keys() >= set(names)


def _rename_keywords(function: Any, current_names: Mapping[str, str]) -> Callable[..., object]:
    @wraps(function)
    def call(*arguments: object, **keywords: object) -> object:
        renamed = {current: keywords.pop(former) for former, current in current_names.items() if former in keywords}
        return function(*arguments, **keywords, **renamed)

    declared = signature(function)
    added = (Parameter(former, Parameter.KEYWORD_ONLY, default=None) for former in current_names)
    extended = declared.replace(parameters=[*declared.parameters.values(), *added])
    vars(call).update(__signature__=extended, former_keywords=current_names)
    return call
