"""Declares the former names of the library packages for type checkers. `--check` fails when they are stale.

At run time, an import hook provides the names in `dwd/base/former_paths.txt`. A type checker cannot see that. A stub
beside a module would hide the module's source from mypy, so the aliases stand at the end of their class or module.
Only former module paths get stubs. Names that left a module pass through the stub `moved_names` of its package, so that
the source gains no circular or upward import.
"""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PACKAGES = ("dwd.base", "dwd.blocks", "dwd.raft", "dwd.runtime")
GUARD = "if TYPE_CHECKING:  # former names, written by `make former-names`"
STUB_HEADER = "# Former names, written by `make former-names`; do not edit."
_BLOCK = re.compile(rf"\n\n+( *){re.escape(GUARD)}(?:\n+\1    .+)+")
_IMPORTS_GUARD = re.compile(r"^from typing import .*\bTYPE_CHECKING\b", re.MULTILINE)

Renames = dict[str, str]
"""The current name for each former one."""


def read_table() -> Iterator[tuple[str, str, Renames]]:
    """Yields the former path, the current path and the renames of each line about a library package."""
    for line in (ROOT / "dwd/base/former_paths.txt").read_text().splitlines():
        if line.startswith(tuple(f"{package}." for package in PACKAGES)):
            former, current, *renames = line.split()
            yield former, current, dict(rename.split("=") for rename in renames)


def generate() -> dict[Path, str]:
    """Returns the text that each module and stub of the library packages should have."""
    blocks: dict[Path, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    moved: dict[str, dict[str, str]] = defaultdict(dict)
    files: dict[Path, str] = {}
    for former, current, renames in read_table():
        if ":" in current:
            (module, name), (home, member) = former.rsplit(".", 1), current.split(":")
            line = f"{name} = {member}"
            if home != module:
                stub = ".".join([*module.split(".")[:2], "moved_names"])
                if moved[stub].setdefault(name, current) != current:
                    sys.exit(f"{stub} cannot declare two meanings of {name}")
                line = f"from {stub} import {name} as {name}  # noqa: PLC0414"
            blocks[_path(module, ".py")][""].append(line)
        elif former == current:
            for old, new in renames.items():
                owner, _, name = old.rpartition(".")
                if not owner.startswith("_"):
                    blocks[_path(former, ".py")][owner].append(f"{name} = {new}")
        elif _path(current).is_dir():
            for path in _path(current).glob("*.py"):
                module = f"{current}.{path.stem}".removesuffix(".__init__")
                files.setdefault(_path(f"{former}.{path.stem}", ".pyi"), _format_module_stub(module, {}))
        else:
            files[_path(former, ".pyi")] = _format_module_stub(current, renames)
    files |= {_path(stub, ".pyi"): _format_moved_names(names) for stub, names in moved.items()}
    return files | {path: declare(path.read_text(), blocks[path]) for path in {*_list_files("*.py"), *blocks}}


def declare(source: str, blocks: dict[str, list[str]]) -> str:
    """Replaces a module's declarations. `blocks` has the lines for each class, and under "" those for the module."""
    source = _BLOCK.sub("", source) if GUARD in source else source
    if not blocks:
        return source
    body, lines = ast.parse(source).body, source.splitlines()
    ends = {node.name: node.end_lineno for node in body if isinstance(node, ast.ClassDef)}
    for owner in filter(None, blocks):
        lines[ends[owner] - 1] += f"\n\n    {GUARD}" + "".join(f"\n        {line}" for line in blocks[owner])
    if "" in blocks:
        imports = "".join(f"\n    {line}" for line in blocks[""] if line.startswith("from "))
        aliases = "".join(f"\n    {line}" for line in blocks[""] if not line.startswith("from "))
        lines[-1] += f"\n\n\n{GUARD}" + "\n".join(filter(None, (_sort_imports(imports), aliases)))
    if not _IMPORTS_GUARD.search(source):
        first = body[1] if isinstance(body[1], ast.Import | ast.ImportFrom) else body[0]
        lines[first.end_lineno - 1] += "\n\nfrom typing import TYPE_CHECKING"
    return "\n".join(lines) + "\n"


def _sort_imports(text: str) -> str:
    """Sorts as ruff does: constants, then classes, then functions."""
    return "\n".join(sorted(text.split("\n"), key=lambda line: (bool(re.search(r" as \w*[a-z]", line)), line)))


def _format_module_stub(current: str, renames: Renames) -> str:
    aliases = (f"{old} = {new}" for old, new in renames.items())
    return "\n".join([STUB_HEADER, f"from {current} import *", *aliases]) + "\n"


def _format_moved_names(names: dict[str, str]) -> str:
    imports = (f"from {current.replace(':', ' import ')} as {name}" for name, current in names.items())
    return "\n".join([STUB_HEADER, *imports, f"__all__ = {list(names)}"]) + "\n"


def _path(module: str, suffix: str = "") -> Path:
    return ROOT / (module.replace(".", "/") + suffix)


def _list_files(pattern: str) -> list[Path]:
    return [path for package in PACKAGES for path in _path(package).rglob(pattern)]


def write(files: dict[Path, str]) -> None:
    """Writes the files, and lets ruff put the import of TYPE_CHECKING in its place or remove it."""
    for path, text in files.items():
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
    if modules := [path for path in files if path.suffix == ".py"]:
        subprocess.run([sys.executable, "-m", "ruff", "check", "-q", "--select=I,F401", "--fix", *modules], check=True)


def main() -> None:
    wanted = generate()
    stale = {path: text for path, text in wanted.items() if not path.exists() or path.read_text() != text}
    unwanted = [path for path in _list_files("*.pyi") if path not in wanted]
    if "--check" in sys.argv[1:]:
        names = sorted(str(path.relative_to(ROOT)) for path in (*stale, *unwanted))
        sys.exit(f"stale, run `make former-names`: {', '.join(names)}" if names else 0)
    for path in unwanted:
        path.unlink()
    write(stale)


if __name__ == "__main__":
    main()
