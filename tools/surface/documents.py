"""The fields of the JSON that verbs print.

They come from two sources: the schema in docs/schemas, which tests hold against real output, and the code of each verb.
The code is followed from where it prints back to its dict displays. A field whose name is computed is not found there.
"""

import ast
import inspect
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from tools.surface.commands import verbs
from tools.surface.sources import Sources

PRINTERS = {"print_result": 0, "table": 1, "page": 2}
"""The methods of dwctl's output, with the position of the document among their arguments."""
CALLS_DEEP = 5
Function = ast.FunctionDef | ast.AsyncFunctionDef


def lines(sources: Sources) -> Iterator[str]:
    schema = sources.tree / "docs/schemas/dwctl.json"
    definitions = json.loads(schema.read_text())["$defs"]
    yield from (f"json of errors has {path}" for path in _described(definitions.get("error", {}), definitions, "", ()))
    for words, command in verbs().items():
        described = definitions.get(words.removeprefix("dwctl ").replace(" ", "-"), {})
        paths = {*_described(described, definitions, "", ()), *_built_by(command.callback, sources)}
        yield from (f"json of {words} has {path}" for path in paths)


def _described(schema: Mapping[str, Any], definitions: Mapping[str, Any], at: str, seen: tuple) -> Iterator[str]:
    if (name := schema.get("$ref", "").rpartition("/")[2]) and name not in seen:
        yield from _described(definitions[name], definitions, at, (*seen, name))
    for inner in (*schema.get("allOf", ()), *schema.get("anyOf", ()), *schema.get("oneOf", ())):
        yield from _described(inner, definitions, at, seen)
    if at and (kinds := schema.get("type")):
        yield from (f"{at} as {kind}" for kind in ([kinds] if isinstance(kinds, str) else kinds) if kind != "null")
    if items := schema.get("items"):
        yield from _described(items, definitions, f"{at}[]", seen)
    for name, inner in schema.get("properties", {}).items():
        yield f"{at}.{name}"
        yield from _described(inner, definitions, f"{at}.{name}", seen)


def _built_by(callback: Any, sources: Sources) -> Iterator[str]:
    """Yields what the function of a verb prints. Typer wraps that function, and dwctl wraps it again."""
    wrapped = inspect.getclosurevars(callback).nonlocals.get("callback", callback) if callback else None
    function = inspect.unwrap(wrapped)
    module = getattr(function, "__module__", "")
    if found := _definition(sources, module, getattr(function, "__name__", "")):
        yield from _Frame(sources, *found).printed()


@cache
def _definition(sources: Sources, module: str, name: str) -> tuple[str, Function] | None:
    """Returns the function that a name means in a module, with the module that defines it."""
    own = {one.name: one for one in sources.parsed(module).body if isinstance(one, Function)}
    if name in own:
        return module, own[name]
    origin, original = sources.imports(module).get(name, ("", ""))
    return _definition(sources, origin, original) if origin in sources.texts else None


def _callee(sources: Sources, module: str, call: ast.Call) -> tuple[str, Function] | None:
    match call.func:
        case ast.Name(id=name):
            return _definition(sources, module, name)
        case ast.Attribute(value=ast.Name(id=holder), attr=name) if holder in sources.imports(module):
            return _definition(sources, ".".join(sources.imports(module)[holder]), name)
    return None


def _printed_by(call: ast.Call) -> ast.expr | None:
    """Returns the document, if the call prints one."""
    match call:
        case ast.Call(func=ast.Attribute(attr=name), args=args) if name in PRINTERS and len(args) > 1:
            return args[PRINTERS[name]] if len(args) > PRINTERS[name] else None
        case ast.Call(func=ast.Name(id="print_line"), args=[text]):
            return text
    return None


@cache
def _prints(sources: Sources, module: str, function: Function, depth: int) -> bool:
    """Returns whether a function prints a document, by itself or through those that it calls."""
    if any(map(_printed_by, _calls(function))):
        return True
    callees = (_callee(sources, module, call) for call in _calls(function) if depth < CALLS_DEEP)
    return any(_prints(sources, *found, depth + 1) for found in callees if found)


@cache
def _calls(function: Function) -> list[ast.Call]:
    return [node for node in ast.walk(function) if isinstance(node, ast.Call)]


def _only_method(sources: Sources, name: str) -> tuple[str, Function] | None:
    """Returns the method or property of that name which gives a dict, unless there are several."""
    modules = _dict_methods(sources).get(name, [])
    if len(modules) != 1:
        return None
    methods = (one for one in ast.walk(sources.parsed(modules[0])) if isinstance(one, Function) and one.name == name)
    return modules[0], next(methods)


@cache
def _dict_methods(sources: Sources) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for module, text in sources.texts.items():
        for name in re.findall(r"def (\w+)\(self\) -> dict\[str", text):
            found.setdefault(name, []).append(module)
    return found


@dataclass
class _Frame:
    """One call of a function. `arguments` has the expression of each parameter, with the frame of the caller."""

    sources: Sources
    module: str
    function: Function
    arguments: dict[str, tuple[ast.expr, _Frame]] = field(default_factory=dict)
    depth: int = 0

    def printed(self) -> Iterator[str]:
        """Yields the paths in all documents that this call prints."""
        for call in _calls(self.function):
            if document := _printed_by(call):
                yield from self.paths(document, "", ())
            elif (called := self._enter(call)) and _prints(self.sources, called.module, called.function, called.depth):
                yield from called.printed()

    def _enter(self, call: ast.Call) -> _Frame | None:
        if self.depth == CALLS_DEEP or (found := _callee(self.sources, self.module, call)) is None:
            return None
        given = dict(zip((one.arg for one in found[1].args.args), call.args, strict=False))
        given |= {one.arg: one.value for one in call.keywords if one.arg}
        return _Frame(self.sources, *found, {name: (value, self) for name, value in given.items()}, self.depth + 1)

    def paths(self, node: ast.expr, at: str, seen: tuple) -> Iterator[str]:
        """Yields the paths in the value of an expression. `seen` are the variables that led here."""
        match node:
            case ast.Dict(keys=keys, values=values):
                for key, value in zip(keys, values, strict=True):
                    yield from self._entry(key, value, at, seen)
            case ast.List(elts=items) | ast.Tuple(elts=items):
                yield from (path for item in items for path in self.paths(item, f"{at}[]", seen))
            case ast.ListComp(elt=item):
                yield from self.paths(item, f"{at}[]", seen)
            case ast.IfExp(body=left, orelse=right) | ast.BinOp(left=left, right=right):
                yield from (*self.paths(left, at, seen), *self.paths(right, at, seen))
            case ast.Call(func=ast.Attribute(attr="dumps"), args=[document, *_]):
                yield from self.paths(document, at, seen)
            case ast.Call() if called := self._enter(node):
                yield from called.returned(at, seen)
            case ast.Attribute(attr=name) | ast.Call(func=ast.Attribute(attr=name)) if self.depth < CALLS_DEEP:
                if found := _only_method(self.sources, name):
                    yield from _Frame(self.sources, *found, depth=self.depth + 1).returned(at, seen)
            case ast.Name(id=name) if (self.function, name) not in seen:
                yield from self._variable(name, at, (*seen, (self.function, name)))

    def returned(self, at: str, seen: tuple) -> Iterator[str]:
        for node in ast.walk(self.function):
            if isinstance(node, ast.Return) and node.value:
                yield from self.paths(node.value, at, seen)

    def _entry(self, key: ast.expr | None, value: ast.expr, at: str, seen: tuple) -> Iterator[str]:
        if key is None:
            yield from self.paths(value, at, seen)
        elif isinstance(key, ast.Constant):
            yield f"{at}.{key.value}"
            yield from self.paths(value, f"{at}.{key.value}", seen)

    def _variable(self, name: str, at: str, seen: tuple) -> Iterator[str]:
        if name in self.arguments:
            value, caller = self.arguments[name]
            yield from caller.paths(value, at, seen)
        for node in ast.walk(self.function):
            match node:
                case ast.Assign(targets=[target]) | ast.AnnAssign(target=target) | ast.AugAssign(target=target):
                    if isinstance(target, ast.Name) and target.id == name and node.value:
                        yield from self.paths(node.value, at, seen)
                    elif isinstance(target, ast.Subscript) and getattr(target.value, "id", "") == name:
                        yield from self._entry(target.slice, node.value, at, seen)
