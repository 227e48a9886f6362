"""What a restart must not forget: what this node told of itself, and hints that the control group does not confirm.

    identity_dir/addresses.json   {"own": {"address": "host:port", "incarnation": 3}, "hints": {node: {...}, ...}}

A damaged or missing file costs time, not safety: incarnations begin at the clock then, and others are asked again.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id, parse_hex_id
from dwd.net.discovery.core.hints import INCARNATION_MAX, Hint
from dwd.runtime.files import Files

HINTS_MAX = 1_000
"""As many nodes as a cluster may have."""


@frozen
class Remembered:
    own: Hint | None
    hints: tuple[Hint, ...]


def load(files: Files, path: Path, own: NodeId) -> Remembered:
    """Reads what was remembered; nothing where there is no file, or none that can be read."""
    try:
        document = json.loads(files.read(path)) if files.exists(path) else {}
        told = document.get("own")
        return Remembered(
            own=None if told is None else _hint(own, told),
            hints=tuple(
                _hint(NodeId(parse_hex_id(node)), one)
                for node, one in list(document.get("hints", {}).items())[:HINTS_MAX]
            ),
        )
    except (ValueError, KeyError, TypeError, AttributeError, DwError):
        return Remembered(own=None, hints=())


def save(files: Files, path: Path, own: Hint | None, hints: Iterable[Hint]) -> None:
    """Durable when this returns. Raises StorageFailed."""
    content = {
        "own": None if own is None else _document(own),
        "hints": {hex_id(hint.node): _document(hint) for hint in hints},
    }
    files.make_directory(path.parent)
    files.write_durably(path, json.dumps(content, indent=2).encode() + b"\n")


def _document(hint: Hint) -> dict[str, Any]:
    return {"address": hint.address, "incarnation": hint.incarnation}


def _hint(node: NodeId, document: Any) -> Hint:
    incarnation = int(document["incarnation"])
    if not 0 < incarnation <= INCARNATION_MAX:
        raise ValueError("no incarnation")
    return Hint(node=node, address=str(document["address"]), incarnation=incarnation)
