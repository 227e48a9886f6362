"""Generates the JSON Schema of cluster files from the kinds of configuration."""

from __future__ import annotations

import json
from typing import Any

from pydantic import ConfigDict, create_model

from dwd.api.admin.kinds.declaration import list_kinds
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
    sections: dict[str, Any] = {
        kind.name: (dict.__class_getitem__((str, lazy.load_now(kind.handler).model)), {})
        for kind in sorted(list_kinds(), key=lambda kind: kind.name)
        if kind.handler
    }
    model = create_model("ClusterFile", __config__=ConfigDict(extra="forbid"), schema_version=(int, 1), **sections)
    schema = json.loads(json.dumps(model.model_json_schema()), object_hook=_adapt_definition)
    schema["$defs"]["SecretReference"] = SECRET_REFERENCE
    return json.dumps({"$schema": "https://json-schema.org/draft/2020-12/schema", **schema}, indent=1) + "\n"


def _adapt_definition(definition: dict[str, Any]) -> dict[str, Any]:
    if definition.get("format") == "password":
        return {"$ref": "#/$defs/SecretReference"}
    return {key: value for key, value in definition.items() if key != "title" or not isinstance(value, str)}
