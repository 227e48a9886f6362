"""Parses YAML into values with line numbers.

The module builds the values itself, from the YAML parser's events. YAML tags therefore cannot create objects, and
nothing is built before its size is known.

Every scalar is a string, except `true`, `false` and plain integers. YAML would normally read `no` as false, but `no`
may be a region's name.
"""

import re
from collections.abc import Iterator
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.escaping import has_controls
from dwd.base.frozen import frozen

SOURCE_BYTES_MAX = 24 * 1024
WEIGHT_MAX = 4 * SOURCE_BYTES_MAX
"""The maximum size of the document after its aliases are expanded."""
NODE_WEIGHT = 8
DEPTH_MAX = 24
_CONTROL_CHARACTER_ERROR = "control characters are not allowed"


@frozen
class Node:
    """A YAML value with its line number. The value is a scalar, a list of nodes or a dict of nodes.

    For a node inside a dict, `line` is the line of its key.
    """

    value: Any
    line: int
    weight: int = NODE_WEIGHT
    height: int = 0

    def to_python(self) -> Any:
        if isinstance(self.value, dict):
            return {key: node.to_python() for key, node in self.value.items()}
        return [node.to_python() for node in self.value] if isinstance(self.value, list) else self.value


def syntax_error(line: int, message: str) -> InvalidArgument:
    return InvalidArgument("runbook.invalid", message, line=line)


def read_document(source: str) -> Node:
    """Parses a single YAML document. Raises InvalidArgument with the field `line`."""
    import yaml  # noqa: PLC0415 - a node that runs no runbook never loads it

    if len(source.encode()) > SOURCE_BYTES_MAX:
        raise syntax_error(1, f"a runbook can be at most {SOURCE_BYTES_MAX} bytes long")
    for line, text in enumerate(source.split("\n"), 1):
        if has_controls(text.removesuffix("\r")):
            raise syntax_error(line, _CONTROL_CHARACTER_ERROR)
    try:
        wanted = yaml.NodeEvent | yaml.CollectionEndEvent
        events = (event for event in yaml.parse(source, yaml.SafeLoader) if isinstance(event, wanted))
        documents = list(_parse_nodes(events, {}, 0))
    except yaml.MarkedYAMLError as error:
        raise syntax_error(
            error.problem_mark.line + 1 if error.problem_mark else 1, f"invalid YAML: {error.problem}"
        ) from None
    except yaml.YAMLError, ValueError, OverflowError:
        raise syntax_error(1, "invalid YAML: the file contains non-text characters") from None
    if len(documents) != 1:
        raise syntax_error(documents[1].line if documents else 1, "a file must contain exactly one runbook")
    return documents[0]


def _parse_nodes(events: Iterator[Any], anchors: dict[str, Node | None], depth: int) -> Iterator[Node]:
    """Yields the nodes up to the end of the enclosing YAML list or mapping, or of the input."""
    for event in events:
        kind, line = type(event).__name__, event.start_mark.line + 1
        if kind.endswith("EndEvent"):
            return
        if kind == "AliasEvent":
            if (known := anchors.get(event.anchor)) is None:
                why = "refers to itself" if event.anchor in anchors else "is not defined"
                raise syntax_error(line, f"*{event.anchor} {why}")
            yield known
            continue
        if event.tag or depth > DEPTH_MAX:
            raise syntax_error(line, "tags are not allowed" if event.tag else "the document is nested too deeply")
        anchors[event.anchor] = None
        if kind == "ScalarEvent":
            if has_controls(event.value):
                raise syntax_error(line, _CONTROL_CHARACTER_ERROR)
            value = event.value if event.style else _parse_scalar(event.value)
            node = Node(value=value, line=line, weight=NODE_WEIGHT + len(event.value.encode()))
        else:
            node = _build_collection(
                list(_parse_nodes(events, anchors, depth + 1)), line, keyed=kind == "MappingStartEvent"
            )
        anchors[event.anchor] = node
        yield node


def _parse_scalar(text: str) -> Any:
    return int(text) if re.fullmatch(r"0|-?[1-9][0-9]{0,17}", text) else {"true": True, "false": False}.get(text, text)


def _build_collection(parts: list[Node], line: int, *, keyed: bool) -> Node:
    weight, height = (
        NODE_WEIGHT + sum(part.weight for part in parts),
        1 + max((part.height for part in parts), default=0),
    )
    if weight > WEIGHT_MAX or height > DEPTH_MAX:
        raise syntax_error(line, "the document is too large after expanding its aliases")
    mapping: dict[str, Node] = {}
    for key, node in zip(parts[::2], parts[1::2], strict=True) if keyed else ():
        if not isinstance(key.value, str):
            raise syntax_error(key.line, "a key must be a string; quote expressions inside { }")
        if key.value in mapping:
            raise syntax_error(key.line, f"duplicate key {key.value[:64]}")
        mapping[key.value] = Node(value=node.value, line=key.line)
    return Node(value=mapping if keyed else parts, line=line, weight=weight, height=height)
