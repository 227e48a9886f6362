"""deploy/dwd.toml, written from the settings themselves: every key explained, its default commented out."""

from __future__ import annotations

import inspect
import json
import textwrap
from enum import Enum
from pathlib import Path

from pydantic.fields import FieldInfo

from dwd.base.units import KIB, format_bytes
from dwd.node.config.accepted import is_size, range_of
from dwd.node.config.load import ENV_PREFIX, sections_of
from dwd.node.config.settings import Settings
from dwd.runtime.config.sections import Device
from dwd.runtime.config.values import Address

WIDTH = 100

_HEAD = f"""\
# Settings of dwd. Every key stands here with its default; remove the mark in front of a key to set it.
# A variable {ENV_PREFIX}<SECTION>_<KEY> overrides a key: {ENV_PREFIX}RAFT_TICK_MS=50. Unknown keys are refused.
# Check a file with `dwd check-config`. Sizes are bytes or like "64MiB". Written from the code by `make docs`.
"""
_EXAMPLES = {
    "name": '"storage-1"',
    "advertise": '"10.0.0.5:7400"',
    "regions": '"10.0.0.5:7410"',
    "tokens": '"10.0.0.5:7401"',
    "region_proxies": '["us=10.0.0.9:7410"]',
    "seeds": '["10.0.0.5:7400", "storage-2.example:7400"]',
    "s3_certificate": '"/etc/dwd/s3.pem"',
    "s3_key": '"/etc/dwd/s3.key"',
    "admin_certificate": '"/etc/dwd/admin.pem"',
    "admin_key": '"/etc/dwd/admin.key"',
    "postgres_certificate": '"/etc/dwd/postgres.pem"',
    "postgres_key": '"/etc/dwd/postgres.key"',
    "database": '"/var/lib/dwd/advisories.db"',
    "public_key": f'"{"0" * 64}"',
    "ignore": '"/etc/dwd/ignore.toml"',
    "path": '"/srv/disk1"',
    "hook": '"/usr/local/bin/switch-dwd"',
}
"""Shown where there is no default, or one that differs from machine to machine."""


def document() -> str:
    """The whole file."""
    parts = [_HEAD]
    for name, model in sections_of(Settings).items():
        header = f"[[{name}]]" if model is Device else f"[{name}]"
        lines = [*_comment(inspect.getdoc(model) or ""), f"# {header}" if model is Device else header]
        for key, field in model.model_fields.items():
            lines += ["", *_comment(_explained(field)), f"# {key} = {_shown(key, field)}"]
        parts.append("\n".join(lines) + "\n")
    return "\n".join(parts)


def _explained(field: FieldInfo) -> str:
    bounds = range_of(field)
    return f"{field.description or ''} {bounds[:1].upper()}{bounds[1:]}." if bounds else field.description or ""


def _shown(key: str, field: FieldInfo) -> str:
    if key in _EXAMPLES:
        return _EXAMPLES[key]
    value = field.default
    if is_size(field) and value % KIB == 0 and value:
        return json.dumps(format_bytes(value).replace(" ", ""))
    if isinstance(value, Enum):
        return json.dumps(value.value)
    if isinstance(value, Path | Address | str | bool):
        return json.dumps(value if isinstance(value, bool) else str(value))
    return str(value)


def _comment(text: str) -> list[str]:
    joined = " ".join(text.split())
    return textwrap.wrap(joined, WIDTH, initial_indent="# ", subsequent_indent="# ", break_on_hyphens=False)
