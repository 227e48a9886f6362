"""Lets cluster files spell choices, booleans and numeric names as dwctl's arguments can. See docs/scripting.md."""

from enum import Enum
from functools import cache
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from dwd.base.choices import match_spelling, parse_boolean


def normalize_spelling(annotation: Any, value: Any) -> Any:
    """Returns a JSON value as the type `annotation` spells it. What does not fit the type is left for validation."""
    for option, origin, arguments in _list_options(annotation):
        if isinstance(value, dict):
            if fields := getattr(option, "model_fields", None):
                return {
                    key: normalize_spelling(fields[key].annotation, item) if key in fields else item
                    for key, item in value.items()
                }
            if origin is dict:
                return {key: normalize_spelling(arguments[1], item) for key, item in value.items()}
        elif isinstance(value, list):
            if origin is tuple:
                return [normalize_spelling(arguments[0], item) for item in value]
        else:
            value = _normalize_scalar(option, arguments if origin is Literal else (), value)
    return value


def _normalize_scalar(option: Any, choices: tuple[str, ...], value: object) -> object:
    if choices and isinstance(value, str | bool):
        return match_spelling(str(value), choices)
    if option is bool and isinstance(value, str):
        return value if (flag := parse_boolean(value)) is None else flag
    return str(value) if option is str and type(value) in {int, float} else value


@cache
def _list_options(annotation: Any) -> list[tuple[Any, Any, tuple[Any, ...]]]:
    """Returns each type that the annotation allows, with its origin and arguments. An enum counts as a Literal."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        return _list_options(arguments[0])
    if origin in {Union, UnionType}:
        return [option for member in arguments if member is not NoneType for option in _list_options(member)]
    if isinstance(annotation, type) and issubclass(annotation, Enum):
        return [(annotation, Literal, tuple(str(member.value) for member in annotation))]
    return [(annotation, origin, arguments)]
