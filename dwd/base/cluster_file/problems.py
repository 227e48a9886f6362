"""Describes what is wrong in a cluster file, with the likely fix. No message quotes a value, which may be a secret."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any

from dwd.base.frozen import frozen
from dwd.base.parse_limits import list_errors

if TYPE_CHECKING:
    from pydantic import ValidationError

KeyPath = tuple[str, ...]
SECRET = "$secret"  # noqa: S105 - the key that marks a resolved reference
PROBLEMS_MAX = 20
REFERENCE_HINT = "write {from_env: VARIABLE} or {from_file: PATH}"
SCHEMA_HINT = "see docs/schemas/cluster.json for the allowed values"
_MAPPING = ("expected a mapping", "write `key: value` lines, and check the indentation")
_LIST = ("expected a list", "write it as [first, second]")
_TEXTS = {
    "missing": ("this key is required", "add it"),
    "string_type": ("expected text", "put the value in quotes"),
    "bool_parsing": ("expected a boolean", "write true or false"),
    "int_parsing": ("expected a whole number", "write only digits"),
    "dict_type": _MAPPING,
    "model_type": _MAPPING,
    "list_type": _LIST,
    "tuple_type": _LIST,
}


@frozen(kw_only=False)
class Problem:
    path: KeyPath
    message: str
    hint: str


def suggest_spelling(word: str, choices: Iterable[str], otherwise: str = "") -> str:
    """Returns a "did you mean" hint for a misspelled word.

    If no choice is close, it returns `otherwise`. If that is empty, it returns a hint that lists all choices.
    """
    by_lowercase = {choice.lower(): choice for choice in choices}
    if closest := get_close_matches(word[:100].lower(), by_lowercase, n=1):
        return f"did you mean {by_lowercase[closest[0]]}?"
    return otherwise or f"use one of {', '.join(by_lowercase.values())}"


def explain_errors(error: ValidationError, schema: Mapping[str, Any], start: KeyPath = ()) -> Iterator[Problem]:
    """Translates pydantic's errors. `schema` is the JSON Schema of what was validated."""
    for detail in list_errors(error)[:PROBLEMS_MAX]:
        location = tuple(map(str, detail["loc"]))
        message, hint = _TEXTS.get(detail["type"], (detail["msg"].removeprefix("Value error, "), SCHEMA_HINT))
        if detail["type"] == "extra_forbidden":
            keys = list(_list_keys(schema, location[:-1], schema.get("$defs", {})))
            message, hint = "unknown key", suggest_spelling(location[-1], keys) if keys else SCHEMA_HINT
        elif detail["type"] in {"literal_error", "enum"}:
            choices = re.findall("'([^']*)'", detail["ctx"]["expected"])
            message, hint = "invalid value", suggest_spelling(str(detail["input"]), choices)
        elif detail["input"] is None:
            message, hint = "the value is missing", "add a value, or remove the key"
        yield Problem((*start, *location), message, hint)


def _list_keys(schema: Any, path: Sequence[str], definitions: Mapping[str, Any]) -> Iterator[str]:
    if not isinstance(schema, Mapping):
        return
    if "$ref" in schema:
        schema = definitions[schema["$ref"].rpartition("/")[2]]
    for alternative in schema.get("anyOf", ()):
        yield from _list_keys(alternative, path, definitions)
    if path:
        inner = schema.get("properties", {}).get(path[0]) or schema.get("items") or schema.get("additionalProperties")
        yield from _list_keys(inner, path[1:], definitions)
    else:
        yield from schema.get("properties", ())
