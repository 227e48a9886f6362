"""Finds the places where text must be literal, and tells those where it is not.

Text must be literal where it is given to a database, where it is declared `LiteralString`, and wherever it is put
together with a piece that looks like SQL. The last finds a statement whatever road it takes to the database.
"""

import ast
import re
from collections.abc import Iterator, Mapping

from tools.sql_rule.literals import TRUSTED, Literals, is_declared_literal
from tools.sql_rule.names import Function, Program, Scope
from tools.tidy import GENERATED, ROOT, SHOWN, module_name

# The methods of SQLite and of DuckDB that take SQL, and those of our transactions. Many other things can `run`.
_OF_DATABASES = re.compile(r"execute(many|script)?|pragma|from_query|run_many|SQLExpression")
_OF_CONNECTIONS = frozenset({"run", "row", "rows", "sql"})
_OF_RELATIONS = frozenset({"aggregate", "filter", "order", "project", "query", "select"})  # of text, or of expressions
_CONNECTION = re.compile(r"(?i)(\b|_)(tx|reader|db|con|connection|cursor|duckdb|SqliteTx|DuckDBPyConnection)$")
_LIKE_SQL = re.compile(
    r"\b(SELECT |INSERT (OR \w+ )?INTO |UPDATE\b.* SET |DELETE FROM |PRAGMA |ATTACH |VACUUM INTO |WHERE "
    r"|(CREATE|DROP|ALTER) (\w+ )*(TABLE|VIEW|INDEX|MACRO)|(ORDER|GROUP) BY )|[=<>] \?"
)
_WORTH_PARSING = re.compile(
    rf"({_OF_DATABASES.pattern}|\.rows?|\.sql)\(|duckdb|tx\b|Tx\b|LiteralString|{_LIKE_SQL.pattern}"
)


def product() -> dict[str, str]:
    """Returns the text of each module of the product, by its path."""
    paths = (path.relative_to(ROOT) for top in SHOWN for path in (ROOT / top).rglob("*.py"))
    return {str(path): (ROOT / path).read_text() for path in paths if not path.is_relative_to(GENERATED)}


def breaches(files: Mapping[str, str]) -> list[str]:
    """Returns a line "path:line: what" for each value that gets into SQL."""
    rule = _Rule(Program({module_name(path): text for path, text in files.items()}))
    for path, text in files.items():
        if "LiteralString" in text:
            rule.learn(module_name(path))
    callers = re.compile(rf"\b({'|'.join(rule.declaring - _OF_CONNECTIONS) or 'LiteralString'})\b")
    found = {
        (path, line): f"{path}:{line}: SQL is built from `{value}`: bind it, or quote it with quote_identifier()"
        for path, text in files.items()
        if _WORTH_PARSING.search(text) or callers.search(text)
        for line, value in rule.values(module_name(path))
    }
    return [found[place] for place in sorted(found)]


class _Rule:
    def __init__(self, program: Program) -> None:
        self._program = program
        self._literals = Literals(program)
        self._methods: dict[str, list[Function]] = {}
        self.declaring: set[str] = set()
        """The names of the public functions and classes that take a LiteralString."""

    def learn(self, module: str) -> None:
        for node, scope in self._program.nodes(module):
            if isinstance(node, Function | ast.ClassDef) and any(literal for _, literal in _parameters(node)):
                if not node.name.startswith("_"):
                    self.declaring.add(node.name)
                if (
                    isinstance(node, Function)
                    and isinstance(scope.node, ast.ClassDef)
                    and node.name not in _OF_CONNECTIONS
                ):
                    self._methods.setdefault(node.name, []).append(node)

    def values(self, module: str) -> Iterator[tuple[int, str]]:
        for node, scope in self._program.nodes(module):
            for text in self._must_be_literal(node, scope):
                if (value := self._literals.value_in(text, scope)) and not _is_trusted(scope):
                    yield text.lineno, ast.unparse(value).partition("\n")[0][:60]

    def _must_be_literal(self, node: ast.AST, scope: Scope) -> Iterator[ast.expr]:
        match node:
            case ast.Call():
                yield from self._arguments(node, scope)
            case ast.Return(value=ast.expr() as text) | ast.Yield(value=ast.expr() as text) | ast.YieldFrom(value=text):
                if isinstance(scope.node, Function) and is_declared_literal(scope.node.returns):
                    yield text
            case ast.AnnAssign(value=ast.expr() as text) if is_declared_literal(node.annotation):
                yield text
            case ast.Assign(targets=[ast.Attribute() as field]) | ast.AugAssign(target=ast.Attribute() as field):
                kinds = (getattr(one, "annotation", None) for one, _ in self._literals.members(field, scope))
                if any(map(is_declared_literal, kinds)):
                    yield node.value
        if isinstance(node, ast.expr) and any(_LIKE_SQL.search(piece) for piece in self._pieces(node, scope)):
            yield node

    def _arguments(self, call: ast.Call, scope: Scope) -> Iterator[ast.expr]:
        meant = self._literals.members(call.func, scope)
        if any(self._takes_sql(*method) for method in ((call.func, scope), *meant)):
            yield from call.args[:1] or [word.value for word in call.keywords[:1]]
        if getattr(call.func, "attr", "") in _OF_RELATIONS and "relation" in ast.unparse(call.func).lower():
            yield from (given for given in call.args if any(self._pieces(given, scope)))
        called = [one for one, _ in meant] or self._methods.get(getattr(call.func, "attr", ""), [])
        for one in called:
            parameters = _parameters(one) if isinstance(one, Function | ast.ClassDef) else []
            for place, (parameter, literal) in enumerate(parameters):
                if literal:
                    yield from call.args[place:] if parameter.startswith("*") else call.args[place : place + 1]
                    yield from (given for given in call.args[:place] if isinstance(given, ast.Starred))
                    yield from (word.value for word in call.keywords if word.arg in {parameter, None})

    def _takes_sql(self, method: ast.AST, scope: Scope) -> bool:
        if not isinstance(method, ast.Attribute):
            return isinstance(method, ast.Name) and method.id == "SQLExpression"
        if method.attr in _OF_CONNECTIONS:
            return self._is_connection(method.value, scope)
        return _OF_DATABASES.fullmatch(method.attr) is not None

    def _is_connection(self, node: ast.expr, scope: Scope) -> bool:
        meant = [getattr(one, "annotation", one) for one, _ in self._literals.members(node, scope)]
        return any(_CONNECTION.search(ast.unparse(one)) for one in (node, *meant) if isinstance(one, ast.expr))

    def _pieces(self, node: ast.expr, scope: Scope) -> Iterator[str]:
        """Yields the literal pieces of an expression that puts text together."""
        match node:
            case ast.JoinedStr(values=parts):
                pass
            case ast.BinOp(op=ast.Add() | ast.Mod()):
                parts = [node.left, node.right]
            case ast.Call(func=ast.Attribute(attr="join"), args=[ast.List(elts=parts) | ast.Tuple(elts=parts)]):
                pass
            case ast.Call(func=ast.Attribute(attr="format" | "format_map" | "replace", value=template)):
                parts = [template]
            case _:
                return
        for part in parts:
            for one in (part, *(meant for meant, _ in self._program.meanings(part, scope))):
                if isinstance(one, ast.Constant) and isinstance(one.value, str):
                    yield one.value


def _parameters(node: Function | ast.ClassDef) -> list[tuple[str, bool]]:
    """Returns what a call takes, in order, and whether each is declared literal."""
    if isinstance(node, ast.ClassDef):
        made = [_parameters(one) for one in node.body if isinstance(one, ast.FunctionDef) and one.name == "__init__"]
        fields = (one for one in node.body if isinstance(one, ast.AnnAssign))
        return made[0] if made else [(ast.unparse(one.target), is_declared_literal(one.annotation)) for one in fields]
    takes = node.args
    return [
        ("*" * (one is takes.vararg) + one.arg, is_declared_literal(one.annotation))
        for one in (*takes.posonlyargs, *takes.args, takes.vararg, *takes.kwonlyargs)
        if one and one.arg not in {"self", "cls"}
    ]


def _is_trusted(scope: Scope) -> bool:
    return isinstance(scope.node, Function) and f"{scope.module}.{scope.node.name}" in TRUSTED
