"""Keeps the module paths and names of earlier releases importable. `former_paths.txt` maps them to the current ones.

The finder is the last one that Python asks, so the table is read only after an import has failed, or a name was
not found. Names that no current code defines are in modules called `former_names`, which only the table refers to.

Invariant: classes and functions stay identical. A former path gives the very module that the current path gives, or a
copy of its names where a former name now means something else there.
"""

from __future__ import annotations

import sys
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType


class FormerPathFinder:
    """Finds and loads a module of dwd or dwctl under a former path."""

    def find_spec(self, name: str, _path: object = None, _target: object = None) -> ModuleSpec | None:
        if not name.startswith(("dwd.", "dwctl.")) or (current := current_path(name)) == name:
            return None
        if ":" in current:
            return ModuleSpec(name, self)  # type: ignore[arg-type]
        if (spec := find_spec(current)) is None:
            return None
        # A former package stays empty. Were it the current one, Python would load its modules a second time.
        is_package = spec.submodule_search_locations is not None or any(
            former.startswith(f"{name}.") for former in _table()
        )
        return ModuleSpec(name, self, is_package=is_package)  # type: ignore[arg-type]  # importlib.abc loads slowly

    def create_module(self, _spec: ModuleSpec) -> None:
        """Lets Python create the module."""

    def exec_module(self, module: ModuleType) -> None:
        if hasattr(module, "__path__"):
            return
        path, _, member = current_path(module.__name__).partition(":")
        current = import_module(path)
        if not member:
            offer_moved_names(path)
        pairs = (renamed.split("=") for renamed in _table().get(module.__name__, [])[1:])
        former_names = {former: getattr(current, name) for former, name in pairs}
        if any(vars(current).get(name, value) is not value for name, value in former_names.items()):
            vars(module).update(vars(current) | vars(module) | former_names)
            return
        vars(current).update(former_names)
        # `from package import name` looks for a module of that name last, and takes what stands in its place.
        sys.modules[module.__name__] = getattr(current, member) if member else current


def offer_moved_names(module: str) -> None:
    """Lets a module provide its names that the table lists as moved or renamed. Each is loaded when it is used."""

    def load_moved_name(name: str) -> object:
        if name.startswith("_") or (row := _table().get(f"{module}.{name}")) is None:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        path, _, member = row[0].partition(":")
        return getattr(import_module(path), member)

    vars(sys.modules[module])["__getattr__"] = load_moved_name


def current_path(name: str) -> str:
    """Returns the path that a module has now."""
    if name in _table():
        return _table()[name][0]
    package, _, last = name.rpartition(".")
    return f"{current_path(package)}.{last}" if package else name


@cache
def _table() -> dict[str, list[str]]:
    lines = Path(__file__).with_suffix(".txt").read_text(encoding="ascii").splitlines()
    return {former: rest for former, *rest in map(str.split, lines) if former != "#"}
