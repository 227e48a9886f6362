"""Makes docs/schemas/dwctl.json from what the verbs print, and checks documents against it.

A part of a document that is a message of the admin API is described by that message, as the REST API describes it. The
rest is described as it was seen: once with every field of the answers set, and once with the optional ones absent.
"""

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from dwctl.forms import SCHEMA_VERSION
from dwd.api.rest.core.operations import REFERENCE
from dwd.api.rest.rpc.schemas import build_message_schemas
from dwd.base.documents import as_document

FILE = Path(__file__).parents[3] / "docs" / "schemas" / "dwctl.json"
DEFINITIONS = "#/$defs/"
TYPES = {type(None): "null", bool: "boolean", int: "integer", float: "number", str: "string", list: "array"}
MAPS = frozenset({"conditions", "fields", "details"})
"""Objects whose keys are data, and no names of fields."""
RESULT_ROWS = ("sql-query", "rows")
"""A cell may be any JSON, whatever the samples show."""
Schema = dict[str, Any]

_DAEMON = {"id": "", "name": "", "pid": 1, "s3": "", "grpc": "", "admin": ""}
_KEY = {"endpoint": "", "region": "", "access_key": "", "secret_key": ""}
_ACTED = [{"node": "", "action": "", "state": ""}]
_WHO = {"cluster_id": "", "path": "", "role": "", "ends_unix_ms": 1, "nodes": [""]}
BY_HAND: dict[str, list[dict[str, Any]]] = {
    "error": [{"error": {"code": "", "message": "", "hint": "", "retryable": True, "fields": {}}}],
    "dry-run": [{"dry_run": {"would": "", "details": {}}}],
    "context-list": [{"contexts": [{"name": "", "cluster": "", "current": True}]}],
    "context-show": [{**_WHO, "token": ""}, {**_WHO, "role": None, "operator": "", "days_left": 0.5}],
    "dev-up": [{"cluster": "", "s3": _KEY, "nodes": [_DAEMON]}],
    "dev-env": [{**_KEY, "context": ""}],
    "dev-status": [{"nodes": [{**_DAEMON, "pid": pid, "state": "", "ready": True} for pid in (1, None)]}],
    "dev-down": [{"stopped": [""], "killed": [""]}],
    **{f"dev-{verb}": _ACTED for verb in ("kill", "stop", "start", "pause", "resume")},
}
"""Documents of the shape that these have. No sample node can make them."""


class Describer:
    """Gathers the documents of verbs, and describes them."""

    def __init__(self) -> None:
        self._seen: dict[str, list[Any]] = {name: list(documents) for name, documents in BY_HAND.items()}
        self._messages: dict[str, list[tuple[Any, dict[str, Any]]]] = {}
        self._used: dict[str, Any] = {}

    def add(self, verb: str, documents: Iterable[dict[str, Any]], served: Iterable[Any]) -> None:
        name = verb.replace(" ", "-")
        self._seen.setdefault(name, []).extend(documents)
        self._messages.setdefault(name, []).extend((one.DESCRIPTOR, as_document(one)) for one in served)

    def text(self) -> str:
        version = {"schema_version": {"const": SCHEMA_VERSION}}
        found: Schema = {"versioned": {"type": "object", "properties": version, "required": [*version]}}
        for name, documents in sorted(self._seen.items()):
            bare = [{key: value for key, value in one.items() if key not in version} for one in documents]
            found[name] = {"allOf": [{"$ref": f"{DEFINITIONS}versioned"}], **self._schema(name, bare)}
        messages = json.dumps(dict(sorted(build_message_schemas((), self._used.values()).items())))
        found |= json.loads(messages.replace(REFERENCE, DEFINITIONS))
        body = ",\n".join(f"{json.dumps(name)}: {_written(schema)}" for name, schema in found.items())
        return f'{{"$schema": "https://json-schema.org/draft/2020-12/schema", "$defs": {{\n{body}\n}}}}\n'

    def _schema(self, verb: str, values: list[Any], name: str = "") -> Schema:
        if (verb, name) == RESULT_ROWS:
            return {"type": "array", "items": {"type": "array", "items": {}}}
        kinds: dict[Any, list[Any]] = {}
        for value in values:
            kind = (self._message(verb, value), name in MAPS) if isinstance(value, dict) else TYPES[type(value)]
            kinds.setdefault(kind, []).append(value)
        if "number" in kinds:
            kinds.pop("integer", None)
        found = [self._of_kind(verb, kind, same) for kind, same in kinds.items()]
        return found[0] if len(found) == 1 else {"anyOf": found} if found else {}

    def _of_kind(self, verb: str, kind: Any, values: list[Any]) -> Schema:
        if kind == "array":
            return {"type": kind, "items": self._schema(verb, [item for value in values for item in value])}
        if isinstance(kind, str):
            return {"type": kind}
        message, is_map = kind
        if is_map:
            return {"type": "object"}
        schema: Schema = {"$ref": DEFINITIONS + message.name} if message else {"type": "object"}
        if message:
            self._used[message.name] = message
        names = dict.fromkeys(key for one in values for key in one if not message or key not in message.fields_by_name)
        if names:
            seen = {key: [one[key] for one in values if key in one] for key in names}
            # An object that a verb adds comes from a further call, which an earlier daemon may not know.
            absent = {key: [None] for key, same in seen.items() if message and isinstance(same[0], dict)}
            schema["properties"] = {key: self._schema(verb, seen[key] + absent.get(key, []), key) for key in seen}
            schema["required"] = [key for key, same in seen.items() if len(same) == len(values)]
        return schema

    def _message(self, verb: str, value: dict[str, Any]) -> Any:
        """Returns the largest message that the object holds whole, or None."""
        held = [kind for kind, fields in self._messages.get(verb, ()) if fields and fields.items() <= value.items()]
        return max(held, key=lambda kind: len(kind.fields), default=None)


def _written(schema: Schema) -> str:
    """Gives each property a line, so that a change shows as one."""
    rest = json.dumps({key: value for key, value in schema.items() if key != "properties"})
    if "properties" not in schema:
        return rest
    rows = ",\n".join(f"  {json.dumps(name)}: {json.dumps(one)}" for name, one in schema["properties"].items())
    return f'{rest[:-1]}, "properties": {{\n{rows}}}}}'


def breaches(name: str, document: Any) -> list[str]:
    """Returns where the document is not as the published schema of a verb says."""
    definitions = json.loads(FILE.read_text())["$defs"]
    return list(_breaches(definitions, definitions[name.replace(" ", "-")], document, name))


def _breaches(definitions: Schema, schema: Schema, value: Any, path: str) -> Iterator[str]:
    named = [definitions[schema["$ref"].removeprefix(DEFINITIONS)]] if "$ref" in schema else []
    for part in (*named, *schema.get("allOf", ())):
        yield from _breaches(definitions, part, value, path)
    tries = [list(_breaches(definitions, one, value, path)) for one in schema.get("anyOf", ())]
    yield from min(tries, key=len, default=())
    kind = TYPES.get(type(value), "object")
    allowed = [schema["const"]] if "const" in schema else schema.get("enum", [value])
    if value not in allowed or schema.get("type", kind) not in {kind, "number" if kind == "integer" else kind}:
        yield f"{path} is {value!r}"
    elif isinstance(value, list):
        for item in value:
            yield from _breaches(definitions, schema.get("items", {}), item, f"{path}[]")
    elif isinstance(value, dict):
        yield from (f"{path} lacks {key}" for key in schema.get("required", ()) if key not in value)
        for key, inner in value.items():
            part = schema.get("properties", {}).get(key, schema.get("additionalProperties", {}))
            yield from _breaches(definitions, part, inner, f"{path}.{key}")
