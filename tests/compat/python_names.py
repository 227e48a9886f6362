"""Lists the Python names of dwd and dwctl, and finds those of a listing that no longer work.

Run as a script in the root of a release's source, it prints that release's listing as JSON.
"""

from __future__ import annotations

import ast
import inspect
import json
import re
import sys
from collections.abc import Iterator
from enum import Enum
from importlib import import_module
from pathlib import Path
from typing import Any

PACKAGES = ("dwd", "dwctl")
GENERATED = Path("dwd/pb")
Call = dict[str, Any]
Listing = dict[str, Call | None]
"""How each MODULE:NAME and MODULE:CLASS.MEMBER is called. It is None for constants, fields and properties."""


def list_module(module: Any) -> Listing:
    """Lists what a module defines without a leading underscore. Classes include what they inherit within dwd."""
    listing: Listing = {}
    for node in ast.parse(inspect.getsource(module)).body:
        if isinstance(node, ast.Assign | ast.AnnAssign):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                names = (part for part in ast.walk(target) if isinstance(part, ast.Name))
                listing |= {name.id: None for name in names if isinstance(name.ctx, ast.Store)}
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            value = getattr(module, node.name)
            listing[node.name] = _describe_call(value)
            for base in _list_own_bases(value):
                for member in (*vars(base), *inspect.get_annotations(base)):
                    if not member.startswith("_"):
                        listing[f"{node.name}.{member}"] = _describe_call(getattr(value, member, None))
    return {f"{module.__name__}:{name}": call for name, call in listing.items() if not name.startswith("_")}


def find_breaks(listing: Listing) -> Iterator[str]:
    """Describes each use that the listing allows and this tree does not."""
    for path, released in listing.items():
        module, _, name = path.partition(":")
        class_name, _, member = name.rpartition(".")
        owner = import_module(module)
        if class_name and (owner := getattr(owner, class_name, None)) is None:
            continue
        if not hasattr(owner, member):
            if not _has_instance_attribute(owner, member):
                yield f"{path} is missing"
        elif released:
            yield from (f"{path} {problem}" for problem in _compare_calls(released, getattr(owner, member)))


def find_extended_methods(listing: Listing) -> Iterator[str]:
    """Yields the methods that have gained a parameter, which an override written for the release would reject."""
    for path, released in listing.items():
        module, _, name = path.partition(":")
        class_name, _, member = name.rpartition(".")
        method = getattr(getattr(import_module(module), class_name, None), member, None) if class_name else None
        if released and (present := _describe_call(method)) and set(present["keywords"]) - set(released["keywords"]):
            yield method.__qualname__


def _compare_calls(released: Call, value: Any) -> Iterator[str]:
    if (present := _describe_call(value)) is None:
        yield "cannot be called"
        return
    renamed = getattr(value.__init__ if inspect.isclass(value) else value, "former_keywords", {})
    if released["async"] != present["async"] and not present["awaitable"] & released["awaitable"]:
        yield "is now async" if present["async"] else "is no longer async"
    yield from (f"does not take {name}" for name in released["keywords"] if name not in present["keywords"])
    for index, name in enumerate(released["positions"]):
        if present["positions"][index : index + 1] != [renamed.get(name, name)]:
            yield f"does not take {name} as argument {index + 1}"
    given = {renamed.get(name, name) for name in released["required"]}
    yield from (f"requires {name}" for name in present["required"] if name not in given)


def _describe_call(value: Any) -> Call | None:
    if not callable(value):
        return None
    if inspect.isclass(value) and (issubclass(value, Enum) or getattr(value, "_is_protocol", False)):
        return None
    if inspect.isclass(value) and hasattr(value, "model_rebuild"):
        value.model_rebuild()  # until its first use, a pydantic model claims to take any keyword
    try:
        signature = inspect.signature(value)
    except ValueError:  # a class with a built-in constructor
        return None
    is_async = inspect.iscoroutinefunction(value)
    is_awaitable = is_async or bool(
        re.match(r"(asyncio\.)?(Awaitable|Coroutine|Future)", str(signature.return_annotation))
    )
    call: Call = {"async": is_async, "awaitable": is_awaitable, "positions": [], "keywords": [], "required": []}
    for index, parameter in enumerate(signature.parameters.values()):
        if parameter.kind in {parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD}:
            call["keywords"].append(f"{parameter.kind.description} arguments")
            continue
        is_keyword = parameter.kind is not parameter.POSITIONAL_ONLY
        name = parameter.name if is_keyword else f"#{index + 1}"
        if is_keyword:
            call["keywords"].append(name)
        if parameter.kind is not parameter.KEYWORD_ONLY:
            call["positions"].append(name)
        if parameter.default is parameter.empty:
            call["required"].append(name)
    return call


def _list_own_bases(value: Any) -> list[type]:
    return [base for base in getattr(value, "__mro__", ()) if base.__module__.startswith(PACKAGES)]


def _has_instance_attribute(owner: Any, name: str) -> bool:
    return any(
        name in inspect.get_annotations(base) or re.search(rf"self\.{name}\b[^\n(]* = ", inspect.getsource(base))
        for base in _list_own_bases(owner)
    )


def main() -> None:
    sys.path[0] = str(Path.cwd())
    listing: Listing = {}
    for package in PACKAGES:
        for path in Path(package).rglob("[!_]*.py"):
            if not path.is_relative_to(GENERATED):
                listing |= list_module(import_module(".".join(path.with_suffix("").parts)))
    json.dump(listing, sys.stdout, sort_keys=True)


if __name__ == "__main__":
    main()
