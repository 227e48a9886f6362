"""Every version gate takes its number from the table."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from dwd.base import gates
from dwd.base.releases import SERIES, THIS_SERIES

ROOT = Path(gates.__file__).parents[2]
NUMBERS = range(SERIES[0].version, THIS_SERIES.version + 2)
"""The numbers that a new gate could have. The versions of formats and protocols are all lower."""
NAMES = re.compile(r"(\w*_)?(version|since|gate)|active|version_needed_error|version_newest", re.IGNORECASE)


def names_a_version(node: ast.AST) -> bool:
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.keyword(arg=str(name)):
            return bool(NAMES.fullmatch(name))
        case ast.Call(func=function):
            return names_a_version(function)
    return False


def find_bare_gates(source: str) -> Iterator[int]:
    """Yields the lines on which a number is assigned to, compared with or passed as a version."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Assign | ast.AnnAssign | ast.Compare):
            named = values = flatten(*ast.iter_child_nodes(node))
        elif isinstance(node, ast.Call | ast.keyword):
            named, values = [node], flatten(*ast.iter_child_nodes(node))
        else:
            continue
        numbers = [value.value for value in values if isinstance(value, ast.Constant)]
        if any(number in NUMBERS for number in numbers) and any(map(names_a_version, named)):
            yield node.lineno


def flatten(*nodes: ast.AST) -> list[ast.AST]:
    return [part for node in nodes for part in (node.elts if isinstance(node, ast.Tuple) else [node])]


@pytest.mark.parametrize(
    "source",
    [
        "VERSION = {}",
        "_NEW_VERSION: int = {}",
        "KIND, KIND_VERSION = 'kind', {}",
        "meta.version(CONTROL_GROUP) >= {}",
        "{} > self._active_version",
        "has_version(tx, {})",
        "RollbackCheck(version={})",
        "Setting(since={})",
    ],
)
def test_bare_gate_is_found(source: str) -> None:
    assert list(find_bare_gates(source.format(THIS_SERIES.version))) == [1]
    assert list(find_bare_gates(source.format("gates.IAM"))) == []


def test_source_has_no_bare_gate() -> None:
    has_number = re.compile(rf"[ (=]({'|'.join(map(str, NUMBERS))})\b")
    bare = [
        f"{name}:{line}"
        for package in ("dwd", "dwctl")
        for path in (ROOT / package).rglob("*.py")
        if not (name := str(path.relative_to(ROOT))).startswith(("dwd/pb/", "dwd/base/gates.", "dwd/base/releases."))
        and has_number.search(source := path.read_text())
        for line in find_bare_gates(source)
    ]
    assert bare == [], "add a line to dwd/base/gates.py, and use its name"


def test_every_gate_is_described_and_can_become_active() -> None:
    numbers = [value for value in vars(gates).values() if isinstance(value, int)]
    assert sorted(numbers) == sorted(version for version, texts in gates.DESCRIPTIONS.items() for _ in texts)
    assert max(numbers) <= THIS_SERIES.version
