"""A process keeps the code and the data files of its release, whatever happens to the installation."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import zstandard

import dwd
from dwd.runtime import pinned_package

PIN = """
import os, pathlib, resource, shutil
from dwd.runtime.pinned_package import pin_package, read_folder
pin_package()
package = pathlib.Path("dwd").resolve()
"""
USE = """
from dwd.late.module import VALUE
print(VALUE, read_folder(package / "late/data"))
"""
REPLACE = """
(package / "late/module.py").write_text("VALUE = 'newer'")
(package / "late/data/a.txt").rename(package / "late/data/b.txt")
"""


@pytest.fixture
def python(tmp_path):
    for folder in ("dwd/runtime", "dwd/late/data"):
        (tmp_path / folder).mkdir(parents=True)
    for name in ("dwd", "dwd/runtime", "dwd/late"):
        (tmp_path / name / "__init__.py").touch()
    (tmp_path / "zstandard").symlink_to(Path(zstandard.__file__).parent)
    shutil.copy(pinned_package.__file__, tmp_path / "dwd/runtime")
    (tmp_path / "dwd/__init__.py").write_text(Path(dwd.__file__).read_text())
    (tmp_path / "dwd/late/module.py").write_text("VALUE = 'old'")
    (tmp_path / "dwd/late/data/a.txt").write_text("text")
    return lambda code: subprocess.check_output([sys.executable, "-ESc", code], cwd=tmp_path, text=True, timeout=60)


@pytest.mark.parametrize(
    "event",
    [
        "",
        REPLACE,
        REPLACE + "import compileall; compileall.compile_dir(package, quiet=1)",
        "shutil.rmtree(package)",
        "resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))",
    ],
    ids=["unchanged", "replaced", "replaced and compiled", "removed", "no descriptors"],
)
def test_own_release_is_read(python, event):
    assert python(PIN + event + USE) == "old {'a.txt': b'text'}\n"


def test_next_process_runs_the_new_release_when_the_old_one_imported_after_the_installation(python):
    python(PIN + REPLACE + USE)
    assert python(PIN + USE) == "newer {'b.txt': b'text'}\n"
