"""Decides whether an expression is literal: whether all of its text is written in our source.

The idea is that of `typing.LiteralString` (PEP 675), which mypy does not check. Whatever cannot be shown to be literal
counts as a value. A collection is literal if all that it holds is.
"""

import ast
from collections.abc import Iterable

from tools.sql_rule.names import Function, Placed, Program, Scope

TRUSTED = frozenset(
    {
        "dwd.base.sql_text.quote_identifier",
        "dwd.base.sql_text.placeholders",
        "dwd.meta.store.database.schema_of",  # reads the .sql files of our own package
    }
)
"""What these functions return may stand in SQL, whatever they are given."""
FOREIGN = {
    "dwd.features.sql.worker.executor": {"compiled.text"},  # the caller's own statement, which the guard has checked
    "dwd.features.sql.worker.tables.constants": {"part"},  # an expression of that statement, as DuckDB prints it
    "dwd.features.sql.worker.syntax.inference": {"probe"},  # the same, checked again by the guard and only bound
    "dwd.features.sql.postgres.core.splitter": {
        "table",
        "columns",
    },  # parts of the caller's COPY, before the guard's check
    "dwd.features.sql.worker.postgres.introspection": {
        "uses"
    },  # the names of the caller's parameters, before that check
}
"""SQL that is not ours, by the module that runs it. Nothing but literals may be added to it."""
_REARRANGING = frozenset(
    {"dict", "enumerate", "frozenset", "list", "range", "reversed", "set", "sorted", "str", "tuple", "zip"}
)
_COLLECTIONS = frozenset({"Iterable", "Iterator", "Mapping", "Sequence", "dict", "frozenset", "list", "set", "tuple"})


def is_declared_literal(annotation: ast.expr | None) -> bool:
    """Tells whether a type is LiteralString, or a collection that holds no other type."""
    names = {node.id for node in ast.walk(annotation) if isinstance(node, ast.Name)} if annotation else set()
    return names - _COLLECTIONS == {"LiteralString"}


class Literals:
    """Finds the value in an expression."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._entered: set[ast.AST] = set()

    def value_in(self, node: ast.AST, scope: Scope) -> ast.AST | None:
        """Returns a part of the expression that is not literal, or None."""
        if node in self._entered:  # `text += ...` depends on itself, which adds nothing
            return None
        if scope.module in FOREIGN and ast.unparse(node) in FOREIGN[scope.module]:
            return None
        self._entered.add(node)
        try:
            parts = self._parts(node, scope)
            return node if parts is None else next(filter(None, (self.value_in(*part) for part in parts)), None)
        finally:
            self._entered.remove(node)

    def classes_of(self, node: ast.AST, scope: Scope) -> list[ast.ClassDef]:
        """Returns the class of `self`, of an annotated parameter, or of a variable that holds a new instance."""
        found = []
        for meant, where in self._program.meanings(node, scope):
            match meant:
                case ast.arg(arg="self") if around := where.around():
                    found.append(around.node)
                case ast.arg(annotation=ast.expr() as kind) | ast.AnnAssign(annotation=kind) | ast.Call(func=kind):
                    found += (one for one, _ in self._program.meanings(kind, where))
        return [one for one in found if isinstance(one, ast.ClassDef)]

    def members(self, node: ast.AST, scope: Scope) -> list[Placed]:
        """Returns what a name or an attribute means, also on an instance whose class is known."""
        if (found := self._program.meanings(node, scope)) or not isinstance(node, ast.Attribute):
            return found
        kinds = self.classes_of(node.value, scope)
        return [one for kind in kinds for one in self._program.inside[kind].bound.get(node.attr, ())]

    def _parts(self, node: ast.AST, scope: Scope) -> Iterable[Placed] | None:
        """Returns the parts that the text of a node comes from, or None if the node is a value."""
        parts: list[ast.AST | None]
        match node:
            case ast.Constant():
                parts = []
            case ast.AnnAssign(value=ast.expr()) if not isinstance(scope.node, ast.ClassDef):
                parts = [node.value]
            case ast.arg(annotation=kind) | ast.AnnAssign(annotation=kind) | ast.FunctionDef(returns=kind):
                return [] if is_declared_literal(kind) else None
            case ast.Name():
                return self._program.meanings(node, scope) or None
            case ast.Attribute():
                return self.members(node, scope) or [(node.value, scope)]
            case ast.Call():
                return self._parts_of_call(node, scope)
            case ast.BinOp(op=ast.Mult(), left=ast.Constant(value=str()) | ast.List() | ast.Tuple() as repeated):
                parts = [repeated]
            case ast.BinOp():
                parts = [node.left, node.right]
            case ast.FormattedValue():
                parts = [node.value, node.format_spec]
            case ast.IfExp():
                parts = [node.body, node.orelse]
            case ast.JoinedStr() | ast.BoolOp():
                parts = [*node.values]
            case ast.Tuple() | ast.List() | ast.Set():
                parts = [*node.elts]
            case ast.Dict():
                parts = [*node.keys, *node.values]
            case ast.Subscript() | ast.Starred() | ast.NamedExpr() | ast.Await():
                parts = [node.value]
            case ast.UnaryOp():
                parts = [node.operand]
            case ast.ListComp() | ast.SetComp() | ast.GeneratorExp():
                return [(node.elt, self._program.inside[node])]
            case ast.DictComp():
                return [(part, self._program.inside[node]) for part in (node.key, node.value)]
            case ast.ClassDef():  # of an enumeration, whose members are written out
                return [] if any(ast.unparse(base).endswith("Enum") for base in node.bases) else None
            case _:
                return None
        return [(part, scope) for part in parts if part]

    def _parts_of_call(self, call: ast.Call, scope: Scope) -> Iterable[Placed] | None:
        given = [(one, scope) for one in (*call.args, *(word.value for word in call.keywords))]
        match call.func, self.members(call.func, scope):
            case _, [(ast.FunctionDef() | ast.AsyncFunctionDef() as function, where)]:
                return [] if self._returns_literal(function, where) else None
            case _, [(ast.ClassDef(), _)]:
                return given
            case ast.Name(id="len"), []:
                return []
            case ast.Name(id="map"), []:
                return self._parts_of_call(ast.Call(call.args[0], call.args[1:], []), scope)
            case ast.Name(id=name), [] if name in _REARRANGING:
                return given
            case ast.Attribute(value=whole), []:
                return [(whole, scope), *given]
        return None

    def _returns_literal(self, function: Function, scope: Scope) -> bool:
        return f"{scope.module}.{function.name}" in TRUSTED or is_declared_literal(function.returns)
