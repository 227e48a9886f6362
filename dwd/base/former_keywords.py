"""Lets callers pass renamed parameters by the names that earlier releases gave them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import wraps
from inspect import Parameter, signature
from typing import Any, TypeVar, cast

T = TypeVar("T")


def accept_former_keywords(**current_names: str) -> Callable[[T], T]:
    """Decorates a class or a synchronous function. The arguments have the form FORMER="CURRENT"."""

    def decorate(target: T) -> T:
        if not isinstance(target, type):
            return cast("T", _rename_keywords(target, current_names))
        kind: Any = target
        kind.__init__ = _rename_keywords(kind.__init__, current_names)
        return cast("T", kind)

    return decorate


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
