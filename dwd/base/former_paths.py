"""Keeps the module paths and names of earlier releases importable. `former_paths.txt` maps them to the current ones.

An import hook adds a module's former names when the module is imported. `make former-names` declares those of the
library packages for type checkers. A former name without a current equivalent is defined in a module called
`former_names`, which only this hook imports.

Invariant: a class or function is the same object under its former and its current name. Importing a former path
normally returns the current module itself. If a former name now means something else in that module, the import returns
a copy of the module, in which the name has its former meaning.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType
from typing import Any


class FormerNameLoader(SourceFileLoader):
    """Loads a module, and adds aliases for the names that its members had in earlier releases."""

    def exec_module(self, module: ModuleType) -> None:
        """Runs the module, and then adds aliases for its names that were moved or renamed."""
        super().exec_module(module)
        if module.__name__ in _list_modules_with_moved_names():
            _add_lazy_aliases_for_moved_names(module, module.__name__)
        for former, current in _list_renames(module.__name__):
            class_name, _, method = former.rpartition(".")
            if class_name:
                _add_former_method(vars(module)[class_name], method, current)
            else:
                vars(module)[former] = vars(module)[current]


class FormerPathFinder:
    """Finds a module of dwd or dwctl under its current or a former path. It must precede Python's own finders."""

    def find_spec(self, name: str, _path: Sequence[str] | None = None, _target: object = None) -> ModuleSpec | None:
        if not name.startswith(("dwd.", "dwctl.")):
            return None
        if (spec := PathFinder.find_spec(name, _path)) is not None:
            if isinstance(spec.loader, SourceFileLoader):
                spec.loader = FormerNameLoader(name, spec.loader.path)
            return spec
        if (current := current_path(name)) == name:
            return None
        if ":" in current:
            return ModuleSpec(name, self)  # type: ignore[arg-type]
        if (spec := find_spec(current)) is None:
            return None
        # A former package stays empty. Were it the current one, Python would load its modules a second time.
        is_package = spec.submodule_search_locations is not None or any(
            former.startswith(f"{name}.") for former in _load_path_table()
        )
        return ModuleSpec(name, self, is_package=is_package)  # type: ignore[arg-type]  # importlib.abc loads slowly

    def create_module(self, _spec: ModuleSpec) -> None:
        """Lets Python create the module."""

    def exec_module(self, module: ModuleType) -> None:
        if hasattr(module, "__path__"):
            return
        path, _, member = current_path(module.__name__).partition(":")
        current = import_module(path)
        former_names = {former: getattr(current, name) for former, name in _list_renames(module.__name__)}
        if any(vars(current).get(name, value) is not value for name, value in former_names.items()):
            vars(module).update(vars(current) | vars(module) | former_names)
            _add_lazy_aliases_for_moved_names(module, path)
            return
        vars(current).update(former_names)
        # `from package import name` looks for a module of that name last, and takes what stands in its place.
        sys.modules[module.__name__] = getattr(current, member) if member else current


def current_path(name: str) -> str:
    """Returns the path that a module has now."""
    if name in _load_path_table():
        return _load_path_table()[name].partition(" ")[0]
    package, _, last = name.rpartition(".")
    return f"{current_path(package)}.{last}" if package else name


def _add_lazy_aliases_for_moved_names(module: ModuleType, origin: str) -> None:
    """Makes `module` provide the names that were moved from the module `origin` to other modules.

    Each name is imported only when it is used.
    """

    def load_moved_name(name: str) -> object:
        if name == "__all__":  # without it, `import *` takes only the names in `vars(module)`
            moved = (former.removeprefix(f"{origin}.") for former, row in _load_path_table().items() if ":" in row)
            return sorted(key for key in {*vars(module), *moved} if key.isidentifier() and not key.startswith("_"))
        path, _, member = _load_path_table().get(f"{origin}.{name}", "").partition(":")
        if not member:
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        return getattr(import_module(path), member)

    vars(module)["__getattr__"] = load_moved_name


def _add_former_method(owner: type[Any], former: str, current: str) -> None:
    """Adds `former` as an alias of the method `current`. A subclass that overrides the alias overrides both."""
    setattr(owner, former, vars(owner)[current])
    earlier_hook = vars(owner).get("__init_subclass__")

    def copy_override(subclass: type[Any], /, **options: object) -> None:
        if earlier_hook is None:
            super(owner, subclass).__init_subclass__(**options)
        else:
            earlier_hook.__func__(subclass, **options)
        members = next(vars(base) for base in subclass.__mro__ if former in vars(base) or current in vars(base))
        if current not in members:
            setattr(subclass, current, members[former])

    owner.__init_subclass__ = classmethod(copy_override)  # type: ignore[assignment]


def _list_renames(module: str) -> list[list[str]]:
    """Returns pairs of a former and a current name."""
    return [rename.split("=") for rename in _load_path_table().get(module, "").split()[1:]]


@cache
def _list_modules_with_moved_names() -> set[str]:
    return {former.rpartition(".")[0] for former, row in _load_path_table().items() if ":" in row}


@cache
def _load_path_table() -> dict[str, str]:
    lines = Path(__file__).with_suffix(".txt").read_text(encoding="ascii").splitlines()
    return dict(line.split(" ", 1) for line in lines if not line.startswith("#"))
