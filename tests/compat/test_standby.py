"""Release 1.0 runs this tree's `standby.py` during a rollback, so the file must keep that release's names."""

import ast
from pathlib import Path

from dwd.node import standby

NAMES_IN_1_0 = {
    "dwd.base.errors.DwError",
    "dwd.base.exits.Exit",
    "dwd.base.exits.exit_code",
    "dwd.base.exits.report",
    "dwd.config.load.load",
    "dwd.node.main.run_daemon",
    "dwd.runtime.importing.importing",
    "dwd.runtime.processes.die_with_parent",
}


def test_standby_imports_only_names_of_release_1_0():
    tree = ast.parse(Path(standby.__file__).read_text())
    imports = [node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)]
    names = {f"{node.module}.{alias.name}" for node in imports for alias in node.names}
    assert {name for name in names if name.startswith("dw")} == NAMES_IN_1_0
