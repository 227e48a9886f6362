"""The Python names that examples and pages use, with their parameters, and the protocols that they implement."""

import ast
import inspect
import pkgutil
import re
from annotationlib import Format, get_annotations
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from tools.surface.places import PACKAGES

IMPLEMENTED = {
    "StateMachine": "dwd.raft.ports",
    "Transport": "dwd.raft.transport",
    "Topology": "dwd.blocks.placement.topology",
}
"""The protocols that examples implement without importing them."""
_IMPORT = re.compile(rf"^\s*from ((?:{'|'.join(PACKAGES)})[\w.]*) import (\([^)]*\)|.*)", re.MULTILINE)
_BLOCK = re.compile(r"^```python\n(.*?)^```", re.MULTILINE | re.DOTALL)


def lines(tree: Path) -> Iterator[str]:
    """Of a class, only the members count whose names the programs use."""
    examples = [path.read_text() for path in tree.glob("examples/*.py")]
    pages = (path.read_text() for path in (tree / "README.md", *tree.glob("docs/**/*.md")))
    blocks = (block for page in pages for block in _BLOCK.findall(page) if _IMPORT.search(block))
    text = "\n".join([*examples, *blocks])
    used = set(re.findall(r"\.([A-Za-z]\w*)", _IMPORT.sub("", text)))
    for module, names in _IMPORT.findall(text):
        for alias in ast.parse(f"from _ import {names}").body[0].names:
            yield from _name(f"python {module}.{alias.name}", pkgutil.resolve_name(f"{module}.{alias.name}"), used)
    for name, module in IMPLEMENTED.items():
        if f"Implements `{name}`" in text:
            yield from _protocol(f"python protocol {module}.{name}", pkgutil.resolve_name(f"{module}:{name}"))


def _name(subject: str, found: Any, used: set[str]) -> Iterator[str]:
    yield subject
    if inspect.isfunction(found) or inspect.isbuiltin(found):
        yield f"{subject} is {'async' if inspect.iscoroutinefunction(found) else 'not async'}"
        yield from _parameters(subject, found)
    elif inspect.isclass(found) or inspect.ismodule(found):
        if inspect.isclass(found) and getattr(found.__init__, "__module__", "").startswith(PACKAGES):
            yield from _parameters(subject, found.__init__)
        for member in used & {*dir(found), *get_annotations(found, format=Format.FORWARDREF)}:
            inner = getattr(found, member, None)
            if not inspect.ismodule(inner):
                yield from _name(f"{subject}.{member}", getattr(inner, "__func__", inner), used)


def _read_parameters(function: Any) -> Mapping[str, inspect.Parameter]:
    """An annotation may use a name that only the type checker imports."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF).parameters


def _parameters(subject: str, function: Any) -> Iterator[str]:
    parameters = [one for one in _read_parameters(function).values() if one.name not in {"self", "cls"}]
    for position, one in enumerate(parameters, start=1):
        if one.kind in {one.VAR_POSITIONAL, one.VAR_KEYWORD}:
            yield f"{subject} takes {one.kind.description} arguments"
            continue
        yield f"{subject} takes {one.name}"
        if one.kind is not one.KEYWORD_ONLY:
            yield f"{subject} takes {one.name} as #{position}"
        if one.default is one.empty:
            yield f"{subject} requires {one.name}"


def _protocol(subject: str, protocol: type) -> Iterator[str]:
    """Whoever implements a protocol has to offer every member, with every parameter."""
    yield subject
    for name, member in inspect.getmembers(protocol):
        if not name.startswith("_"):
            parameters = ", ".join(_read_parameters(member)) if callable(member) else "property"
            yield f"{subject} requires {'async ' * inspect.iscoroutinefunction(member)}{name}({parameters})"
