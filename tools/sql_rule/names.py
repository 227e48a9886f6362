"""Finds what a name stands for: everything that is ever put into it, in its scope or in the module it comes from."""

import ast
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

Function = ast.FunctionDef | ast.AsyncFunctionDef
Comprehension = ast.ListComp | ast.SetComp | ast.GeneratorExp | ast.DictComp
_SCOPES = Function | ast.Lambda | ast.ClassDef | Comprehension
_FILLING = frozenset({"append", "appendleft", "add", "extend", "insert", "setdefault", "update", "write"})


@dataclass(eq=False)
class Scope:
    """A module, a class, a function or a comprehension."""

    module: str
    node: ast.AST
    outer: Scope | None = None
    bound: dict[str, list[Placed]] = field(default_factory=lambda: defaultdict(list))
    """What each name is bound to: an expression, a parameter, a definition, or a statement that hides the value."""

    def owner(self, name: str) -> Scope | None:
        """Returns the scope whose variable a name means here, or None for a built-in."""
        scope: Scope | None = self
        while scope and (name not in scope.bound or (scope is not self and isinstance(scope.node, ast.ClassDef))):
            scope = scope.outer
        return scope

    def around(self) -> Scope | None:
        """Returns the innermost class that this scope lies in."""
        return self if isinstance(self.node, ast.ClassDef) else self.outer and self.outer.around()


Placed = tuple[ast.AST, Scope]


class Program:
    """The modules of the product, by their dotted names. Each is parsed when it is first needed."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        self._texts = texts
        self._nodes: dict[str, list[Placed]] = {}
        self.inside: dict[ast.AST, Scope] = {}
        """The scope that a module, a class or a function opens."""

    def nodes(self, module: str) -> list[Placed]:
        """Returns each node of a module with its scope. The module itself comes first."""
        if module not in self._nodes:
            tree = ast.parse(self._texts[module])
            top = self.inside[tree] = Scope(module, tree)
            self._nodes[module] = nodes = list(self._placed(tree, top))
            for node, scope in nodes:
                _bind(node, scope)
            for node, scope in nodes:
                _fill(node, scope)
        return self._nodes[module]

    def meanings(self, node: ast.AST, scope: Scope) -> list[Placed]:
        """Returns what a name, or a member of a module or a class, is bound to. It is empty where that is not known."""
        match node:
            case ast.Name(id=name):
                return self._member(owner, name) if (owner := scope.owner(name)) else []
            case ast.Attribute(value=whole, attr=name):
                match self.meanings(whole, scope):
                    case [(ast.Module() | ast.ClassDef() as found, _), *_]:
                        return self._member(self.inside[found], name)
        return []

    def _member(self, scope: Scope, name: str) -> list[Placed]:
        found = []
        for node, where in scope.bound.get(name, ()):
            found += self._imported(node.name) if isinstance(node, ast.alias) else [(node, where)]
        return found

    def _imported(self, path: str) -> list[Placed]:
        if path in self._texts:
            return self.nodes(path)[:1]
        module, _, name = path.rpartition(".")
        return self._member(self.nodes(module)[0][1], name) if module in self._texts else [(ast.alias(path), _LIBRARY)]

    def _placed(self, tree: ast.Module, top: Scope) -> Iterator[Placed]:
        waiting: list[Placed] = [(tree, top)]
        while waiting:
            node, scope = waiting.pop()
            yield node, scope
            if isinstance(node, _SCOPES):
                scope = self.inside[node] = Scope(scope.module, node, scope)
            waiting += ((child, scope) for child in ast.iter_child_nodes(node))


_LIBRARY = Scope("", ast.Module([], []))


def _bind(node: ast.AST, scope: Scope) -> None:
    match node:
        case ast.Assign(targets=targets, value=value):
            for target in targets:
                _assign(target, (value, scope), scope)
        case ast.AnnAssign(target=ast.Name(id=name)) if node.value or isinstance(scope.node, ast.ClassDef):
            scope.bound[name].append((node, scope))
        case ast.AnnAssign(value=ast.expr()) | ast.AugAssign():
            _assign(node.target, (node.value, scope), scope)
        case ast.NamedExpr(target=ast.Name(id=name), value=value):
            home = scope
            while isinstance(home.node, Comprehension) and home.outer:
                home = home.outer
            home.bound[name].append((value, scope))
        case ast.For() | ast.AsyncFor() | ast.comprehension():
            is_first = isinstance(scope.node, Comprehension) and node is scope.node.generators[0]
            home = scope.outer if is_first and scope.outer else scope  # as in `[name for name in name]`
            for each in node.iter.elts if isinstance(node.iter, ast.Tuple | ast.List) else [node.iter]:
                _assign(node.target, (each, home), scope, whole=each is node.iter)
        case ast.withitem(optional_vars=ast.expr() as target):
            _assign(target, (node, scope), scope)
        case ast.Import(names=names):
            for one in names:
                scope.bound[one.asname or one.name].append((ast.alias(one.name), scope))
        case ast.ImportFrom(module=module, names=names):
            for one in names:
                scope.bound[one.asname or one.name].append((ast.alias(f"{module}.{one.name}"), scope))
        case ast.arg(arg=name) | ast.MatchMapping(rest=str() as name):
            scope.bound[name].append((node, scope))
        case _ if isinstance(name := getattr(node, "name", None), str) and not isinstance(node, ast.alias):
            scope.bound[name].append((node, scope))  # a definition, or what `except` and `case` capture


def _assign(target: ast.AST, placed: Placed, scope: Scope, *, whole: bool = False) -> None:
    """Binds each part to its own value where both are written out, and otherwise to all of the value."""
    match target:
        case ast.Name(id=name):
            scope.bound[name].append(placed)
        case ast.Attribute(value=ast.Name(id="self"), attr=name) if kind := scope.around():
            kind.bound[name].append(placed)
        case ast.Starred(value=rest):
            _assign(rest, placed, scope, whole=True)
        case ast.Tuple(elts=parts) | ast.List(elts=parts):
            value, home = placed
            values = value.elts if isinstance(value, ast.Tuple) and not whole else []
            paired = len(values) == len(parts) and not any(isinstance(one, ast.Starred) for one in (*parts, *values))
            for place, part in enumerate(parts):
                _assign(part, (values[place], home) if paired else placed, scope, whole=not paired)


def _fill(node: ast.AST, scope: Scope) -> None:
    """Notes what is put into a list or a dictionary, and what an inner function writes to an outer name."""
    match node:
        case ast.Call(func=ast.Attribute(value=whole, attr=method)) if method in _FILLING:
            _put(whole, [*node.args, *(word.value for word in node.keywords)], scope)
        case ast.Assign(targets=[ast.Subscript() as item]) | ast.AugAssign(target=ast.Subscript() as item):
            _put(item.value, [item.slice, node.value], scope)
        case ast.Global(names=names) | ast.Nonlocal(names=names) if scope.outer:
            for name in names:
                if outer := scope.outer.owner(name):
                    outer.bound[name] += scope.bound.pop(name, [])


def _put(whole: ast.expr, values: list[ast.expr], scope: Scope) -> None:
    match whole:
        case ast.Name(id=name) if owner := scope.owner(name):
            owner.bound[name] += ((value, scope) for value in values)
        case ast.Attribute(value=ast.Name(id="self"), attr=name) if (kind := scope.around()) and name in kind.bound:
            kind.bound[name] += ((value, scope) for value in values)
        case ast.Subscript(value=outer):
            _put(outer, values, scope)
