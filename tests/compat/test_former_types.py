"""A program that uses the former names of the library packages passes mypy, and gets their real types."""

import os
import subprocess
import sys

import pytest

from tools.former_names import GUARD, ROOT, declare, read_table

SOURCE = '''"""A module."""

from typing import TYPE_CHECKING


class Store:
    def read(self): ...
'''
PROGRAM = """
from typing import assert_type, cast
import dwd.base.audit.merkle
from dwd.base.backoff import doubled
from dwd.base.slo.objectives import Objective
from dwd.base.units import parse_bytes
from dwd.base.units import never_existed  # type: ignore[attr-defined]
from dwd.blocks.devices.bad_fragments import BadFragments

def use(objective: Objective, fragments: BadFragments) -> None:
    assert_type(objective.promise, str)
    assert_type(doubled(1, 1, 8), int)
    assert_type(parse_bytes("1 KiB"), int)
    fragments.first(unknown=1)  # type: ignore[call-arg]
"""


def test_declarations_are_replaced_and_removed_without_touching_the_source():
    blocks = {"Store": ["look = read"], "": ["Shop = Store", "from elsewhere import moved as moved"]}
    declared = declare(SOURCE, blocks)
    assert declared.count(GUARD) == 2
    assert declare(declared, blocks) == declared
    assert declare(declared, {}) == SOURCE


@pytest.mark.slow
def test_every_former_name_passes_mypy(tmp_path):
    lines = [PROGRAM]
    for former, current, renames in read_table():
        lines += [f"import {former.rpartition('.')[0] if ':' in current else former}", f"print({former})"]
        for owner, _, name in (old.rpartition(".") for old in renames if not old.startswith("_")):
            lines.append(f"print(cast({former}.{owner}, 0).{name})" if owner else f"print({former}.{name})")
    assert len(lines) > 1000
    (tmp_path / "program.py").write_text("\n".join(lines))
    command = [
        sys.executable,
        "-m",
        "mypy",
        "--strict",
        "--allow-any-generics",
        "--follow-imports=silent",
        "program.py",
    ]
    subprocess.run(command, cwd=tmp_path, env=os.environ | {"MYPYPATH": str(ROOT)}, check=True)
