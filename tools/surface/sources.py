"""The source files of a tree, for the parts of the surface that only the text of the code shows."""

import ast
import importlib
import re
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

from tools.surface.places import PACKAGES


class Sources:
    """Holds the text of every module by its name, and parses each at most once."""

    def __init__(self, tree: Path) -> None:
        self.tree = tree
        paths = (path for package in PACKAGES for path in (tree / package).rglob("*.py"))
        self.texts = {".".join(path.relative_to(tree).with_suffix("").parts): path.read_text() for path in paths}
        self._parsed: dict[str, ast.Module] = {}
        self._imports: dict[str, dict[str, tuple[str, str]]] = {}

    def parsed(self, module: str) -> ast.Module:
        if module not in self._parsed:
            self._parsed[module] = ast.parse(self.texts.get(module, ""))
        return self._parsed[module]

    def matching(self, pattern: str) -> list[str]:
        """Returns the names of the modules whose text matches."""
        search = re.compile(pattern).search
        return [name for name, text in self.texts.items() if search(text)]

    def imported(self, pattern: str) -> Iterator[ModuleType]:
        return map(importlib.import_module, self.matching(pattern))

    def imports(self, module: str) -> dict[str, tuple[str, str]]:
        """Returns the module and the original name of each name that `module` imports, also inside functions."""
        if module not in self._imports:
            found = (node for node in ast.walk(self.parsed(module)) if isinstance(node, ast.ImportFrom))
            self._imports[module] = {
                alias.asname or alias.name: (node.module or "", alias.name) for node in found for alias in node.names
            }
        return self._imports[module]
