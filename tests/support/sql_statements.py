"""Finds the text of every SQL statement that a module passes to a `Reader` or a `Tx`, without running the module.

An argument is evaluated in its module. A local variable takes the value of each assignment or loop that binds it, and
a conditional expression takes both branches. Whatever else depends on a request needs a sample.
"""

import ast
import copy
import importlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

METHODS = frozenset({"row", "rows", "run", "run_many"})
Samples = Mapping[str, Sequence[object]]
"""The values to try for an expression, by its source text."""
Variables = dict[str, Any]


@dataclass(frozen=True)
class Statement:
    function: str
    sql: str
    first_row_only: bool = False


class NoSample(Exception):
    """The text of a statement depends on a value that only a caller knows."""


def find_functions(module: str) -> Iterator[tuple[str, ast.FunctionDef]]:
    """Yields the module's functions and methods with their qualified names."""
    for node in ast.parse(Path(importlib.import_module(module).__file__ or "").read_text()).body:
        if isinstance(node, ast.FunctionDef):
            yield node.name, node
        elif isinstance(node, ast.ClassDef):
            yield from ((f"{node.name}.{item.name}", item) for item in node.body if isinstance(item, ast.FunctionDef))


def find_statements(module: str, name: str, function: ast.FunctionDef, samples: Samples) -> Iterator[Statement]:
    """Yields every form of every statement of the function, under `name`. Raises NoSample."""
    for call in ast.walk(function):
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Attribute) and call.func.attr in METHODS:
            evaluator = _Evaluator(function, call.lineno, samples, vars(importlib.import_module(module)))
            texts = {sql for sql, _ in evaluator.evaluate(call.args[0], {})}
            if not texts:
                raise NoSample(f"line {call.lineno} has no statement")
            yield from (Statement(name, sql, first_row_only=call.func.attr == "row") for sql in sorted(texts))


class _Evaluator(ast.NodeTransformer):
    """Evaluates expressions as they stand at a line of a function."""

    def __init__(self, function: ast.FunctionDef, line: int, samples: Samples, module: Variables) -> None:
        self._nodes = list(ast.walk(function))
        self._line = line
        self._samples = dict(samples)
        self._module = module
        self._locals = _list_stored_names(function) | {node.arg for node in self._nodes if isinstance(node, ast.arg)}

    def visit(self, node: ast.AST) -> Any:
        """Replaces each sampled expression by a variable whose name is the expression's text."""
        if isinstance(node, ast.IfExp):
            self._samples.setdefault(ast.unparse(node.test), (True, False))
        if isinstance(node, ast.expr) and (text := ast.unparse(node)) in self._samples:
            return ast.Name(text, ast.Load())
        return self.generic_visit(node)

    def evaluate(self, expression: ast.expr, known: Variables) -> Iterator[tuple[Any, Variables]]:
        """Yields each value of the expression, with the variables that give it."""
        if isinstance(expression, ast.Constant):
            yield expression.value, known
            return
        tree = ast.fix_missing_locations(ast.Expression(self.visit(copy.deepcopy(expression))))
        names = {node.id for node in ast.walk(tree) if isinstance(node, ast.Name)} - _list_stored_names(tree)
        choices = [known]
        for name in sorted(names & (self._locals | self._samples.keys())):
            choices = [extended for variables in choices for extended in self._bind(name, variables)]
        code = compile(tree, "<statement>", "eval")
        for variables in choices:
            yield eval(code, self._module | variables), variables

    def _bind(self, name: str, known: Variables) -> list[Variables]:
        if name in known:
            return [known]
        if name in self._samples:
            return [known | {name: value} for value in self._samples[name]]
        choices: list[Variables] = []
        for node in self._nodes:
            if isinstance(node, ast.Assign | ast.AnnAssign | ast.For) and node.lineno <= self._line:
                target = node.targets[0] if isinstance(node, ast.Assign) else node.target
                source = node.iter if isinstance(node, ast.For) else node.value
                if source is not None and name in _list_stored_names(target):
                    for value, variables in self.evaluate(source, known):
                        items = value if isinstance(node, ast.For) else [value]
                        choices += [variables | _unpack(target, item) for item in items]
            elif isinstance(node, ast.AugAssign) and node.lineno <= self._line and ast.unparse(node.target) == name:
                changed = ast.BinOp(ast.Name(name, ast.Load()), node.op, node.value)
                choices = [new | {name: value} for old in choices for value, new in self.evaluate(changed, old)]
        if not choices:
            raise NoSample(f"line {self._line} depends on `{name}`")
        return choices


def _list_stored_names(tree: ast.AST) -> set[str]:
    return {node.id for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}


def _unpack(target: ast.expr, value: Any) -> Variables:
    if not isinstance(target, ast.Tuple):
        return {ast.unparse(target): value}
    return {name: leaf for pair in zip(target.elts, value, strict=True) for name, leaf in _unpack(*pair).items()}
