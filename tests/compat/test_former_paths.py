"""Every module path of a kept release still imports, and the tree itself uses none of the former ones."""

import re
import runpy
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

from dwd.base.former_paths import FormerNameLoader, _load_path_table, current_path

ROOT = Path(__file__).parents[2]
MODULES = sorted({name for path in ROOT.glob("tests/compat/kept/*/modules.txt") for name in path.read_text().split()})
REMOVED = {
    f"dwd.features.sql.worker.postgres.translation.{name}"
    for name in ("digits", "fingerprints", "hidden_columns", "keys", "numerics", "precision", "quotients", "statistics")
}
"""They imitated PostgreSQL's rounding, and have no successor."""
IMPORT_ALL = """
import importlib, sys
for name in sys.argv[1:]:
    importlib.import_module(name)
ours = {module for name, module in sys.modules.items() if name.startswith("dw") and hasattr(module, "__file__")}
ours = {module for module in ours if module.__spec__.origin}
print(len(ours) - len({module.__file__ for module in ours}), "loaded twice")
from dwd.base.former_paths import _load_path_table
for former, current in _load_path_table().items():
    if ":" in current:
        (module, name), (home, member) = former.rsplit(".", 1), current.split(":")
        value = getattr(__import__(module, fromlist=[name]), name)
        assert value is getattr(importlib.import_module(home), member), former
"""


@pytest.mark.slow
def test_every_released_module_and_moved_name_imports():
    names = [name for name in MODULES if not name.endswith("__main__") and name not in REMOVED]
    ran = subprocess.run([sys.executable, "-c", IMPORT_ALL, *names], capture_output=True, text=True, check=False)
    assert (len(names) > 2000, ran.returncode, ran.stdout) == (True, 0, "0 loaded twice\n"), ran.stderr


def test_former_path_gives_the_same_module_with_its_former_names():
    former, current = import_module("dwd.geo.courier"), import_module("dwd.regions.replication.object_replicator")
    assert former is current
    assert former.Courier is current.ObjectReplicator
    assert current.__spec__.name == current.__name__


def test_former_name_keeps_its_meaning_when_several_modules_were_merged():
    handlers = [import_module(f"dwd.gateway.s3.bucket_{verb}_cors").handle for verb in ("get", "put")]
    assert [one.__name__ for one in handlers] == ["handle_get_cors", "handle_put_cors"]


@pytest.mark.parametrize(
    ("package", "name", "current"),
    [
        ("dwd.objects.lifecycle", "expiry", "dwd.objects.expiration"),
        ("dwctl.commands.cluster", "status", "dwctl.commands.cluster.verbs"),
        ("dwctl.commands.node", "drain", "dwctl.commands.node.verbs"),
        ("dwctl.commands.raft", "app", "dwctl.commands.raft.verbs"),
    ],
)
def test_function_loads_on_demand_when_its_module_became_a_package(package, name, current):
    script = (
        f"import sys, {package}; assert '{current}' not in sys.modules;"
        f"assert {package}.{name};"
        f"from {package} import {name}; assert {name} is sys.modules['{current}'].{name}"
    )
    subprocess.run([sys.executable, "-c", script], check=True)


@pytest.mark.parametrize("name", ["dwd.nothing", "dwd.geo.nothing", "dwd.geo.courier.nothing"])
def test_path_that_never_existed_is_not_found(name):
    with pytest.raises(ModuleNotFoundError, match=name):
        import_module(name)


@pytest.mark.slow
def test_tree_imports_by_current_paths():
    paths = (path for folder in ("dwd", "dwctl", "tests", "examples") for path in (ROOT / folder).rglob("*.py"))
    found = ((path, re.findall(r"^ *from (dw[\w.]+) import", path.read_text(), re.MULTILINE)) for path in paths)
    former = [(path.name, name) for path, names in found for name in names if current_path(name) != name]
    assert former == [("standby.py", "dwd.config.load")], "release 1.0 runs that one"


def test_name_that_left_a_module_is_still_found_there():
    former = import_module("dwd.node.blocks.devices")
    assert former.DeviceOpener is import_module("dwd.node.blocks.device_opener").DeviceOpener
    assert not hasattr(former, "Nothing")


def import_star(module, tmp_path):
    (tmp_path / "program.py").write_text(f"from {module} import *")
    return runpy.run_path(str(tmp_path / "program.py"))


def test_star_import_includes_moved_and_renamed_names(tmp_path):
    names = import_star("dwd.features.upgrade.rollback", tmp_path)
    assert {"RollbackKind", "is_raised", "FINALIZED"} <= names.keys()
    assert not [name for name in names if re.match(r"_[^_]", name)]


def test_star_import_of_a_copied_module_includes_its_own_former_names(tmp_path, monkeypatch):
    row = "dwd.features.upgrade.rollback CHECK_SECONDS=UNCHECKED FormerKind=RollbackKind"
    monkeypatch.setitem(_load_path_table(), "dwd.copied", row)
    names = import_star("dwd.copied", tmp_path)
    del sys.modules["dwd.copied"], sys.modules["dwd"].copied
    assert names["CHECK_SECONDS"] == names["UNCHECKED"]
    assert {"FormerKind", "FINALIZED"} <= names.keys()


@pytest.mark.slow
def test_former_tables_include_the_features_when_nothing_else_was_imported():
    script = (
        "from dwd.admin.settings.catalogue import CATALOGUE, PORTABLE;"
        "assert 'audit.quota' in CATALOGUE and PORTABLE;"
        "from dwd.alerting.rules.table import RULES;"
        "from dwd.features.alerting.rules.table import BUILT_IN;"
        "assert len(RULES) > sum(map(len, BUILT_IN.values()));"
        "from dwd.sql.core.tables import AUDIT, NARROWING, TABLES;"
        "assert AUDIT in TABLES and NARROWING['buckets'] == ('name',);"
    )
    subprocess.run([sys.executable, "-c", script], check=True)


@pytest.mark.slow
def test_start_imports_no_module_of_former_names():
    script = (
        "import sys, dwctl.main, dwd.node.cli, dwd.node.features, dwd.node.background;"
        "assert not [name for name in sys.modules if name.endswith('.former_names')]"
    )
    subprocess.run([sys.executable, "-c", script], check=True)


RENAMED = """
def load(): return "loaded"
class Store:
    def read(self): return "read"
    def write(self): return "written"
    def copy(self): return self.read(), self.write()
"""


def test_renamed_functions_can_be_called_and_overridden_by_their_former_names(tmp_path, monkeypatch):
    (tmp_path / "sample.py").write_text(RENAMED)
    monkeypatch.setitem(_load_path_table(), "dwd.sample", "dwd.sample visit=load Store.look=read Store.keep=write")
    module = ModuleType("dwd.sample")
    FormerNameLoader("dwd.sample", str(tmp_path / "sample.py")).exec_module(module)

    class Mixin:
        def keep(self):
            return "skipped"

    class LoudStore(Mixin, module.Store):
        def look(self):
            return super().look().upper()

    assert (module.visit(), module.Store().look()) == ("loaded", "read")
    assert LoudStore().copy() == ("READ", "skipped")
