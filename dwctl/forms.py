"""Formats command results for scripts: as JSON, YAML or CSV, or as the bare values that --quiet prints."""

import io
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any
lazy import csv

lazy import yaml

SCHEMA_VERSION = 1
"""The schema version of JSON and YAML output.

It increases when a field is removed or changes its meaning, but not when a field is added.
"""
HANDLES = ("id", "job", "token", "secret")
"""The fields that --quiet prints for a single result.

Scripts need these values for their next command, and some values are shown only once.
"""


def with_schema_version(document: Mapping[str, Any]) -> dict[str, Any]:
    return {"schema_version": SCHEMA_VERSION, **document}


def json_line(document: Mapping[str, Any]) -> str:
    return json.dumps(with_schema_version(document))


def yaml_text(document: Mapping[str, Any]) -> str:
    """Returns the document as YAML. It starts with `---`, because a command may print several."""

    class Dumper(yaml.SafeDumper):
        """A YAML dumper for JSON values that also writes a Decimal with all its digits."""

    Dumper.add_representer(Decimal, lambda to, value: to.represent_scalar("tag:yaml.org,2002:float", f"{value:f}"))
    return yaml.dump(
        _to_plain_data(with_schema_version(document)), Dumper=Dumper, sort_keys=False, explicit_start=True
    ).rstrip("\n")


def _to_plain_data(value: object) -> object:
    if isinstance(value, dict):
        return {str(name): _to_plain_data(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_to_plain_data(item) for item in value]
    return value if isinstance(value, Decimal) else json.loads(json.dumps(value))


def csv_lines(rows: Iterable[Sequence[str]]) -> str:
    """Formats the rows as CSV, with the quoting of RFC 4180 and Unix line endings."""
    lines = []
    for row in rows:
        csv.writer(line := io.StringIO()).writerow(row)  # a writer quotes only the line ends that it uses itself
        lines.append(line.getvalue().removesuffix("\r\n"))
    return "\n".join(lines)


def flatten_document(document: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Flattens a document into pairs of column name and cell text.

    Nested objects get dotted names such as `usage.bytes`. Lists are encoded as JSON.
    """
    for name, value in document.items():
        if isinstance(value, Mapping) and value:
            yield from flatten_document(value, f"{prefix}{name}.")
        else:
            yield prefix + name, value if isinstance(value, str) else "" if value is None else json.dumps(value)


def format_quiet_fields(document: Mapping[str, Any]) -> str:
    return "\t".join(value for name in HANDLES if isinstance(value := document.get(name), str) and value)
