"""Generates the JSON Schema of cluster files from the kinds of configuration."""

import json
from typing import Any

from pydantic import ConfigDict, create_model

from dwd.api.admin.kinds.declaration import list_kinds
from dwd.features.apply.entries import find_format
from dwd.runtime import lazy

SECRET_REFERENCE = {
    "type": "object",
    "properties": {
        "from_env": {"type": "string"},
        "from_file": {"type": "string", "description": "A path relative to the cluster file."},
        "keep_stored": {"type": "boolean", "description": "Keep the stored secret if the variable or file is absent."},
    },
    "oneOf": [{"required": ["from_env"]}, {"required": ["from_file"]}],
    "additionalProperties": False,
}


def build_schema() -> str:
    entries = {kind.name: lazy.load_now(kind.handler).model for kind in list_kinds() if kind.handler}
    sections: dict[str, Any] = {name: (dict.__class_getitem__((str, entries[name])), {}) for name in sorted(entries)}
    model = create_model("ClusterFile", __config__=ConfigDict(extra="forbid"), schema_version=(int, 1), **sections)
    schema = json.loads(json.dumps(model.model_json_schema()), object_hook=_adapt_definition)
    for entry in entries.values():
        for key in find_format(entry).resettable:
            _allow_null(schema["$defs"][entry.__name__]["properties"][key])
    schema["$defs"]["SecretReference"] = SECRET_REFERENCE
    return json.dumps({"$schema": "https://json-schema.org/draft/2020-12/schema", **schema}, indent=1) + "\n"


def _allow_null(field: dict[str, Any]) -> None:
    if "anyOf" not in field:
        field["anyOf"] = [{key: field.pop(key) for key in list(field) if key not in {"default", "description"}}]
    if {"type": "null"} not in field["anyOf"]:
        field["anyOf"].append({"type": "null"})


def _adapt_definition(definition: dict[str, Any]) -> dict[str, Any]:
    if definition.get("format") == "password":
        return {"$ref": "#/$defs/SecretReference"}
    return {key: value for key, value in definition.items() if key != "title" or not isinstance(value, str)}
