"""Checks that the interpreter and dependencies are supported, before a command imports or changes anything else.

Version bounds come from dwd's metadata. Versions are read from the names of `.dist-info` directories, because
`importlib.metadata` would take longer than many commands of dwctl do.

A file `dwd-allow-NAME-VERSION` beside a package overrides its bounds. Unlike an environment variable, the file reaches
every process of one installation, and no other release: after a rollback, an unknown `DWD_` variable would be refused.

Hazard: this module runs on interpreters that dwd does not support, so it imports nothing of dwd and uses no new syntax.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from importlib.util import find_spec
from operator import ge, lt
from pathlib import Path
from typing import NamedTuple

PYTHON_MIN = (3, 15)
OPTIONAL_MODULES = {"_ctypes": "ctypes", "_hashlib": "OpenSSL", "_ssl": "ssl", "pyexpat": "expat", "zlib": "zlib"}
"""The optional standard library modules that dwd cannot run without, with their display names.

A Python build omits such a module if its C library is missing.
"""
EXIT_USAGE = 2

_REQUIREMENT = re.compile(r"^Requires-Dist: ([\w.-]+) ?([<>=][^;\n]*)?$", re.MULTILINE)
_BOUND = re.compile(r"(>=|<)([\d.]+)")
_COMPARISONS = {">=": ge, "<": lt}


class _Mismatch(NamedTuple):
    """A dependency that is outside its bounds. If it is missing, `version` is empty."""

    name: str
    version: str
    bounds: str
    override: Path
    warning: str
    """What to tell the operator if dwd runs with this version anyway. It is empty if dwd refuses to start."""

    def describe(self) -> str:
        if not self.version:
            return f"{self.name} is not installed"
        return f"{self.name} {self.version} is installed, but dwd needs {self.name}{self.bounds}"


def exit_if_unsupported() -> None:
    """Exits if the interpreter or a dependency is unsupported.

    Prints every reason first, in the format of `dwd.base.exits.report`.
    """
    if faults := list(find_interpreter_faults()):
        code, hint = "install.interpreter", "install dwd on a standard build of CPython 3.15 or later"
    elif faults := list(find_dependency_faults(sys.path)):
        code, hint = "install.dependency", _build_dependency_hint(sys.path)
    else:
        return
    sys.stderr.write(f"error: {'; '.join(faults)} ({code})\n  next: {hint}\n")
    sys.exit(EXIT_USAGE)


def print_dependency_warnings() -> None:
    """Warns of each dependency that is outside its bounds, but does not stop dwd from starting."""
    for mismatch in _find_mismatches(sys.path):
        if mismatch.warning:
            sys.stderr.write(f"warning: {mismatch.warning}\n")


def find_interpreter_faults() -> Iterator[str]:
    if sys.implementation.name != "cpython":
        yield f"dwd needs CPython, but this is {sys.implementation.name}"
    if sys.version_info < PYTHON_MIN:
        yield f"Python {sys.version_info[0]}.{sys.version_info[1]} is too old"
    if "t" in getattr(sys, "abiflags", ""):
        yield "this is a free-threaded build of Python, but dwd relies on the global interpreter lock"
    for module, name in OPTIONAL_MODULES.items():
        if find_spec(module) is None:
            yield f"this Python was built without {name} (the module {module})"


def find_dependency_faults(directories: Sequence[str]) -> Iterator[str]:
    """Yields a message for each missing or incompatible dependency in `directories` that stops dwd from starting."""
    return (mismatch.describe() for mismatch in _find_mismatches(directories) if not mismatch.warning)


def _find_mismatches(directories: Sequence[str]) -> Iterator[_Mismatch]:
    """Yields each dependency that is missing or outside its bounds.

    A source tree that was never installed has no metadata, so nothing is checked.
    """
    installed = _find_distributions(directories)
    text = ""
    with suppress(KeyError, OSError):
        text = Path(installed["dwd"], "METADATA").read_text(encoding="utf-8").partition("\n\n")[0]
    for name, bounds in _REQUIREMENT.findall(text):
        dist_info = installed.get(_normalize_name(name))
        version = Path(dist_info).stem.partition("-")[2] if dist_info else _find_egg_info_version(name, directories)
        if version and all(
            _COMPARISONS[operator](_parse_version(version), _parse_version(bound))
            for operator, bound in _BOUND.findall(bounds)
        ):
            continue
        override = Path(dist_info or installed["dwd"]).absolute().with_name(f"dwd-allow-{name}-{version}")
        is_allowed = version and override.is_file()
        warning = f"{name} {version} is unsupported, but {override} allows it" if is_allowed else ""
        yield _Mismatch(name, version, bounds, override, warning)


def _build_dependency_hint(directories: Sequence[str]) -> str:
    hint = f"reinstall dwd with `{sys.executable} -m pip`, which selects compatible versions"
    refused = [mismatch for mismatch in _find_mismatches(directories) if not mismatch.warning]
    if all(mismatch.version for mismatch in refused):
        command = shlex.join(["touch", *(str(mismatch.override) for mismatch in refused)])
        hint += f"; to override this check, as for a security fix, run `{command}`"
    return hint


def _find_distributions(directories: Sequence[str]) -> dict[str, str]:
    """Returns each package's `.dist-info` directory. As in an import, the first match on the path wins."""
    paths: dict[str, str] = {}
    for directory in directories:
        with suppress(OSError):
            for entry in os.listdir(directory or "."):  # noqa: PTH208 - a Path for each entry would triple the time
                if entry.endswith(".dist-info"):
                    paths.setdefault(_normalize_name(entry.partition("-")[0]), f"{directory or '.'}/{entry}")
    return paths


def _find_egg_info_version(name: str, directories: Sequence[str]) -> str:
    """Returns the version of a package that a Linux distribution installed as `.egg-info`, or "" if it is missing."""
    from importlib.metadata import distributions  # noqa: PLC0415 - it is slow, and seldom needed

    return next((package.version for package in distributions(name=name, path=list(directories))), "")


def _normalize_name(name: str) -> str:
    return name.lower().replace("-", "_").replace(".", "_")


def _parse_version(version: str) -> tuple[int, ...]:
    """Returns the release's numbers, padded so that 2.0 equals 2.0.0. A pre-release counts as its release."""
    release = re.split(r"[^\d.]", version)[0]
    return (*(int(part) for part in release.split(".") if part), 0, 0, 0, 0)[:4]
