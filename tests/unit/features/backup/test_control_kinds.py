"""Every table of control and every kind of record is either backed up, or left out for a reason."""

import ast
import importlib
import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import dwd
from dwd.base.formats.audit import copies
from dwd.features.alerting.engine import store
from dwd.features.backup.saved_kinds import collect_record_rules, collect_table_rules
from dwd.features.intrusion.store import ALLOWED
from tests.support.fakes.dr_node import dr_node

ROOT = Path(dwd.__file__).parent
USES = re.compile(r"\b(?:Sealed)?Records(?:\[\w+\])?\(|\bSetRecord\(|\.records\(")
UNKNOWN = "?"
INDIRECT = {
    "dwd.features.alerting.engine.store": {f"{store.OPEN}{table}" for table in store._TABLES},
    "dwd.features.audit.recording.copies": {copies.KIND},
    "dwd.features.intrusion.store": {*ALLOWED, "security.lockout", "security.familiar"},
    "dwd.features.diagnosis.api.measurer": set(),  # it removes a record that never exists
    "dwd.features.compliance.enforcement.verified_records": set(),
    "dwd.features.backup.context": set(),
    "dwd.features.backup.restore.records": set(),
    "dwd.meta.records": set(),
    "dwd.meta.replicated.records": {"replicated"},
    "dwd.meta.replicated.release_1_4": {"key.deleted"},
    "dwd.objects.trash": {"trash.configuration"},
}
"""The modules that compute their paths, each with the kinds that only it knows."""
HOW = "declare these in a Kind of their feature, or in dwd/api/admin/kinds/built_in.py"


def text_of(node: ast.expr, names: dict[str, Any]) -> str:
    """Returns as much of a text as constants decide."""
    match node:
        case ast.Constant(value=str(text)):
            return text
        case ast.Name(id=name) if isinstance(names.get(name), str):
            return str(names[name])
        case ast.Attribute(value=ast.Name(id=name), attr=attribute) if inspect.ismodule(names.get(name)):
            return str(getattr(names[name], attribute))
        case ast.JoinedStr(values=pieces):
            return "".join(text_of(piece, names) for piece in pieces)
        case ast.FormattedValue(value=value):
            return text_of(value, names)
        case ast.BinOp(left=left, right=right):
            return text_of(left, names) + text_of(right, names)
    return UNKNOWN


def paths_in(source: str, module: str) -> Iterator[str]:
    for call in ast.walk(ast.parse(source)):
        if isinstance(call, ast.Call):
            name = re.sub(r"\[.*", "", ast.unparse(call.func)).rpartition(".")[2]
            if name == "SetRecord":
                first = next(one.value for one in call.keywords if one.arg == "path")
            elif name in {"Records", "SealedRecords", "records"} and len(call.args) == 2:
                first = call.args[0]
            else:
                continue
            yield text_of(first, vars(importlib.import_module(module)))


@pytest.mark.slow
def test_every_kind_of_record_is_declared() -> None:
    found = {(module, kind) for module, kinds in INDIRECT.items() for kind in kinds}
    for file in ROOT.rglob("*.py"):
        if "pb" not in file.parts and USES.search(source := file.read_text()):
            module = ".".join(file.relative_to(ROOT.parent).with_suffix("").parts)
            found |= {(module, path) for path in paths_in(source, module) if module not in INDIRECT}
    assert len(found) > 50
    undeclared = {
        one for one in found if not any(f"{one[1]}/".startswith(f"{kind}/") for kind in collect_record_rules())
    }
    assert not undeclared, HOW


async def test_every_table_of_control_is_declared(tmp_path: Path) -> None:
    async with dr_node(tmp_path) as node:
        listed = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite_%'"
        tables = node.parts.meta.view._read(lambda reader: {row[0] for row in reader.rows(listed)})
    assert tables == collect_table_rules().keys(), HOW
