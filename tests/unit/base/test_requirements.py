"""The commands refuse an interpreter or dependency that cannot work, and the bounds in pyproject.toml are true."""

import ast
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest
from packaging.requirements import Requirement
from packaging.version import Version

from dwd.base import requirements
from dwd.base.requirements import find_dependency_faults, find_interpreter_faults

ROOT = Path(__file__).parents[3]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
DECLARED = {one.name: one for one in map(Requirement, PROJECT["dependencies"])}


def install(site: Path, name: str, version: str, *needs: str, form: str = "dist-info") -> None:
    folder = site / f"{name}-{version}.{form}"
    folder.mkdir(parents=True)
    lines = ["Metadata-Version: 2.4", f"Name: {name}", f"Version: {version}", *(f"Requires-Dist: {n}" for n in needs)]
    (folder / ("METADATA" if form == "dist-info" else "PKG-INFO")).write_text(
        "\n".join(lines) + "\n\nRequires-Dist: no\n"
    )


@pytest.mark.parametrize(
    ("version", "fits"),
    [
        ("3.14.1", True),
        ("3.14.10", True),
        ("3.14.2.post1", True),
        ("3.14", False),
        ("3.9.5", False),
        ("3.15.0b1", False),
    ],
)
def test_version_is_judged_by_both_bounds(tmp_path: Path, version: str, fits: bool) -> None:
    install(tmp_path, "dwd", "1.1.0", "web-server<3.15,>=3.14.1")
    install(tmp_path, "Web_Server", version)
    refusal = f"web-server {version} is installed, but dwd needs web-server<3.15,>=3.14.1"
    assert list(find_dependency_faults([str(tmp_path)])) == ([] if fits else [refusal])


def test_package_is_found_where_an_import_would_find_it(tmp_path: Path) -> None:
    install(tmp_path / "a", "dwd", "1.1.0", "first>=2.0.0", "packaged>=1", "absent>=1")
    install(tmp_path / "a", "first", "2.0")
    install(tmp_path / "b", "first", "1.0")
    install(tmp_path / "b", "packaged", "1.2", form="egg-info")
    assert list(find_dependency_faults([str(tmp_path / name) for name in ("none", "a", "b")])) == [
        "absent is not installed"
    ]
    assert list(find_dependency_faults([str(tmp_path / "b")])) == []


@pytest.mark.parametrize(
    ("name", "value", "named"),
    [
        ("version_info", (3, 14, 8), "Python 3.14 is too old"),
        ("abiflags", "t", "free-threaded"),
        ("implementation", SimpleNamespace(name="pypy"), "this is pypy"),
    ],
)
def test_interpreter_is_refused_by_name(monkeypatch: pytest.MonkeyPatch, name: str, value: object, named: str) -> None:
    monkeypatch.setattr(requirements, "sys", SimpleNamespace(**vars(sys) | {name: value}))
    (fault,) = find_interpreter_faults()
    assert named in fault


def test_build_is_refused_when_it_lacks_a_module(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "_ctypes", None)
    assert list(find_interpreter_faults()) == ["this Python was built without ctypes (the module _ctypes)"]


@pytest.mark.parametrize("command", ["dwd.node.cli quickstart --dir store", "dwctl.main dev up --dir store"])
def test_command_touches_nothing_when_a_dependency_is_too_old(tmp_path: Path, command: str) -> None:
    install(tmp_path / "site", "dwd", "1.1.0", *PROJECT["dependencies"])
    install(tmp_path / "site", "typer", "0.9.0")
    (tmp_path / "site" / "typer.py").write_text("raise ImportError('the check comes before this')")
    (home := tmp_path / "home").mkdir()
    variables = {"PYTHONPATH": f"{tmp_path / 'site'}{os.pathsep}{ROOT}", "HOME": str(home)}
    words = [sys.executable, "-m", *command.split()]
    done = subprocess.run(words, cwd=home, env=variables, capture_output=True, text=True, check=False, timeout=60)
    assert re.fullmatch(r"error: typer 0.9.0 is installed, .* \(install.dependency\)\n  next: .*\n", done.stderr)
    assert (done.returncode, list(home.iterdir())) == (2, [])


def print_version(module: str, site: Path) -> subprocess.CompletedProcess[str]:
    words, variables = [sys.executable, "-m", module, "--version"], {"PYTHONPATH": f"{site}{os.pathsep}{ROOT}"}
    return subprocess.run(words, env=variables, capture_output=True, text=True, check=False, timeout=60)


def test_older_grpcio_is_refused(tmp_path: Path) -> None:
    install(tmp_path, "dwd", "1.5.0", "grpcio<1.86,>=1.85.1")
    install(tmp_path, "grpcio", "1.84.0")
    (fault,) = find_dependency_faults([str(tmp_path)])
    assert fault.startswith("grpcio 1.84.0 is installed")


def test_command_in_the_refusal_allows_only_the_installed_versions(tmp_path: Path) -> None:
    install(site := tmp_path / "site packages", "dwd", "1.5.0", "aiohttp<3.15,>=3.14.1", "rich>=13.9")
    install(site, "aiohttp", "3.15.1")
    install(site, "rich", "13.8")
    (command,) = re.findall(r"`(touch .*)`", print_version("dwd.node.cli", site).stderr)
    subprocess.run(["/bin/sh", "-c", command], cwd=tmp_path, check=True)
    allowed = print_version("dwd.node.cli", site)
    assert allowed.returncode == 0
    assert re.findall(r"warning: (.*) is unsupported", allowed.stderr) == ["aiohttp 3.15.1", "rich 13.8"]
    (site / "aiohttp-3.15.1.dist-info").rename(site / "aiohttp-3.15.2.dist-info")
    (fault,) = find_dependency_faults([str(site)])
    assert fault.startswith("aiohttp 3.15.2 is installed")


def test_missing_dependency_has_no_override(tmp_path: Path) -> None:
    install(tmp_path, "dwd", "1.5.0", "absent>=1")
    refused = print_version("dwd.node.cli", tmp_path)
    assert refused.returncode == 2
    assert "`touch" not in refused.stderr


@pytest.mark.parametrize("module", ["dwd/base/requirements.py", "dwd/node/cli.py", "dwctl/main.py"])
def test_old_python_can_parse_what_runs_before_the_refusal(module: str) -> None:
    assert ast.parse((ROOT / module).read_text(), feature_version=(3, 8)).body


def test_every_bound_has_a_form_that_the_check_understands() -> None:
    assert [one for one in PROJECT["dependencies"] if not re.fullmatch(r"[\w-]+>=[\d.]+(,<[\d.]+)?", one)] == []
    assert PROJECT["requires-python"] == ">={}.{}".format(*requirements.PYTHON_MIN)


@pytest.mark.parametrize(
    ("name", "stamp"), [("grpcio", r"GRPC_GENERATED_VERSION = '(.+)'"), ("protobuf", r"Protobuf Python Version: (.+)")]
)
def test_lower_bound_is_what_the_generated_code_demands(name: str, stamp: str) -> None:
    generated = "".join(path.read_text() for path in (ROOT / "dwd/pb/raft/v1").glob("*.py"))
    (lowest,) = (bound.version for bound in DECLARED[name].specifier if bound.operator == ">=")
    assert Version(lowest) >= max(map(Version, re.findall(stamp, generated)))


def test_locked_versions_lie_within_the_bounds() -> None:
    locked = dict(re.findall(r"(?m)^([\w-]+)==(\S+)", (ROOT / "requirements.lock").read_text()))
    assert [name for name, one in DECLARED.items() if locked[name] not in one.specifier] == []
