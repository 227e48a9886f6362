"""Check the pages people read: every module, function, test, file, link and command exists, and their lines fit.

It reads the pages directly below `docs/`. Decisions (`docs/adr`) may name what is gone. Of README.md only the commands
and the links are checked.
"""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from tools import command_lines

LINE_COLUMNS_MAX = 120
GENERATED = {"docs/commands.md", "docs/methods.md", "docs/metrics.md", "docs/settings.md"}
INDEX = "docs/README.md"
TOP = ("dwd", "dwctl", "tests", "tools", "perf", "proto", "deploy", "docs", "examples")

_PRINTING = ("dwd/**/*.py", "dwctl/**/*.py", "dwd/**/*.html", "dwd/**/*.yaml")
_PATH = re.compile(rf"(?<![\w/.-])(?:{'|'.join(TOP)})/[\w./{{}},*-]+")
_DOTTED = re.compile(r"(?<![\w/.-])(?:dwd|dwctl)(?:\.\w+)+")
_FILE = re.compile(r"`((?:\w+/)*\w+\.py)`")
_TEST = re.compile(r"`(test_\w+)`")
_LINK = re.compile(r"\]\(([^)#:]+)(?:#[^)]*)?\)")
_METRIC = re.compile(r"\"(dwd(?:\.[a-z_0-9]+)+)\"")
_FILES = {"toml", "service", "log", "md", "json"}
"""Endings of files called `dwd.` something, which are no modules."""
_WRITERS = {"dwd/anonymous", "dwd/delete", "dwd/lifecycle", "dwd/trash", "dwd/undo"}
"""Names that versions record as their writer, which are no paths."""


def found(root: Path) -> Iterator[str]:
    """Everything wrong in the pages below `root`, as `page:line: what`."""
    metrics = metric_names(root)
    pages = sorted(root.glob("docs/*.md"))
    for page in pages:
        name = page.relative_to(root).as_posix()
        if name in GENERATED:
            continue
        for number, line in enumerate(page.read_text().splitlines(), 1):
            for breach in breaches_in(root, page, line, metrics):
                yield f"{name}:{number}: {breach}"
        yield from (f"{name}:{number}: {breach}" for number, breach in command_lines.breaches(page.read_text()))
    yield from unlisted(root, pages)
    yield from check_printed_commands(root)
    for page in root.glob("README.md"):
        yield from (f"{page.name}:{number}: {breach}" for number, breach in command_lines.breaches(page.read_text()))
        for number, line in enumerate(page.read_text().splitlines(), 1):
            yield from (f"{page.name}:{number}: {breach}" for breach in dead_links(page, line))


def check_printed_commands(root: Path) -> Iterator[str]:
    """Names the commands in messages, runbooks and pages of the console that do not exist."""
    for path in (path for pattern in _PRINTING for path in sorted(root.glob(pattern))):
        if re.search(r"dw(ctl|d) ", text := path.read_text()) and "_pb2" not in path.name:
            check = command_lines.breaches_in_source if path.suffix == ".py" else command_lines.breaches_in_template
            yield from (f"{path.relative_to(root)}:{number}: {breach}" for number, breach in check(text))


def unlisted(root: Path, pages: list[Path]) -> Iterator[str]:
    """Names the pages that the index does not link to."""
    for index in root.glob(INDEX):
        linked = {index, *(index.parent / link for link in _LINK.findall(index.read_text()))}
        yield from (f"{INDEX}:1: it does not list {page.relative_to(root)}" for page in pages if page not in linked)


def breaches_in(root: Path, page: Path, line: str, metrics: set[str]) -> Iterator[str]:
    """What is wrong with one line of a page."""
    if len(line) > LINE_COLUMNS_MAX:
        yield f"{len(line)} columns, at most {LINE_COLUMNS_MAX}"
    for match in _PATH.finditer(line):
        for path in expanded(match[0].rstrip(".,")):
            if path not in _WRITERS and not any(root.glob(path.rstrip("/"))):
                yield f"no such file: {path}"
    for match in _FILE.finditer(line):
        if match[1].split("/")[0] not in TOP and not any(root.glob(f"*/**/{match[1]}")):
            yield f"no such file anywhere: {match[1]}"
    for match in _DOTTED.finditer(line):
        name = match[0]
        if name.split(".")[1] not in _FILES and name not in metrics | error_codes(root) and not exists(root, name):
            yield f"no such module or name in one: {name}"
    yield from (f"no such test: {name}" for name in _TEST.findall(line) if name not in tests_in(root))
    yield from dead_links(page, line)


def dead_links(page: Path, line: str) -> Iterator[str]:
    return (f"no such page: {link}" for link in _LINK.findall(line) if not (page.parent / link).exists())


def expanded(path: str) -> Iterator[str]:
    """The paths that a path with alternatives in braces stands for."""
    match = re.search(r"\{([^{}]*)\}", path)
    if match is None:
        yield path
        return
    for choice in match[1].split(","):
        yield from expanded(path[: match.start()] + choice + path[match.end() :])


def exists(root: Path, name: str) -> bool:
    """Whether a dotted name is a package, a module, or a class, function or value (of a class) in one."""
    parts = name.split(".")
    for count in range(len(parts), 0, -1):
        path = root.joinpath(*parts[:count])
        source = path.with_suffix(".py") if path.with_suffix(".py").is_file() else path / "__init__.py"
        if source.is_file():
            return count == len(parts) or ".".join(parts[count:]) in names_in(source)
        if path.is_dir() and count == len(parts):
            return True
    return False


@cache
def error_codes(root: Path) -> frozenset[str]:
    """The codes of dwctl's own errors, which look like the names of modules."""
    texts = (path.read_text() for path in root.glob("dwctl/**/*.py"))
    return frozenset(code for text in texts for code in re.findall(r'\(\s*"(dwctl\.\w+)",', text))


@cache
def names_in(source: Path) -> frozenset[str]:
    """The names that a module defines itself, those of its classes as `Class.name`."""
    return frozenset(defined(ast.parse(source.read_text()).body))


def defined(body: list[ast.stmt], within: str = "") -> Iterator[str]:
    for node in body:
        match node:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                yield within + name
            case ast.ClassDef(name=name):
                yield within + name
                yield from defined(node.body, f"{within}{name}.")
            case ast.Assign(targets=targets):
                yield from (within + target.id for target in targets if isinstance(target, ast.Name))
            case ast.AnnAssign(target=ast.Name(id=name)):
                yield within + name
            case _:
                pass


@cache
def tests_in(root: Path) -> frozenset[str]:
    files = root.glob("tests/**/*.py")
    return frozenset(name for path in files for name in re.findall(r"def (test_\w+)", path.read_text()))


def metric_names(root: Path) -> set[str]:
    """Dotted names that the code writes as strings: names of metrics, which look like modules."""
    return {name for path in root.glob("dwd/**/*.py") for name in _METRIC.findall(path.read_text())}
