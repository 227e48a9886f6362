"""Rewrites the SQL idioms that PostgreSQL drivers use to read the system catalog, so that DuckDB can run them.

This step runs before `check_postgres`, which validates the statement.

Invariants: an edit never inserts a parameter value into the SQL text. The edited text is what gets validated, so an
edit cannot bypass the checks for forbidden SQL.

DuckDB cannot bind some statements without their parameter values, such as those that call read($1). Placeholders stand
in for the values, so that such a statement can be described before it is run.
Invariant: a query with placeholders is only described, and never returns rows. When the statement later runs with real
values, its column types may differ from the described ones. The session then rejects the result.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import pairwise

from dwd.base.sql_text import quote_identifier
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Mode
from dwd.features.sql.guard.checked import Checked
from dwd.features.sql.guard.edits import Edit, apply_edits
from dwd.features.sql.guard.reads import READS_MAX
from dwd.features.sql.guard.tokens import Kind, Token, tokenize
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.worker.postgres.contents import TYPE_FUNCTIONS
from dwd.features.sql.worker.postgres.dialect import check_postgres, map_error_positions
from dwd.features.sql.worker.postgres.rewriter import NAMES_OF_OIDS, token_at
from dwd.features.sql.worker.query import Query

_EQUALITY = frozenset({"=", "<>", "!="})
_LITERALS = frozenset({Kind.STRING, Kind.PARAMETER})
_CONSTANT_FROM = {
    "round": 1,
    "trunc": 1,
    "quantile_cont": -1,
    "quantile_disc": -1,
    "percentile_cont": 0,
    "percentile_disc": 0,
}
"""For each function, the argument index from which DuckDB needs non-NULL values to bind a call."""
_NO_COLUMNS = frozenset({"current_date", "current_time", "current_timestamp", "localtime", "localtimestamp"})


def check_with_introspection(query: Query) -> tuple[Checked, Callable[[int], int]]:
    """Rewrites catalog idioms, and then validates the statement with `check_postgres`."""
    describes = query.statement.mode is Mode.DESCRIBE and not query.statement.parameters
    reads = stub_read_calls(query.statement.text) if describes else []
    forms = _IdiomRewriter(query.statement.text).edits()
    edits = sorted(
        [*reads, *(edit for edit in forms if not any(read.start <= edit.start < read.end for read in reads))]
    )
    text = apply_edits(query.statement.text, edits)
    with map_error_positions(text, edits) as original:
        checked, inner = check_postgres(replace(query, statement=replace(query.statement, text=text)))
    if reads:
        require_named_columns(checked)
    if describes:
        checked = fill_numeric_parameters(checked)
    return checked, lambda offset: original(inner(offset))


class _IdiomRewriter:
    def __init__(self, text: str) -> None:
        self._tokens = [token for token in tokenize(text) if token.kind is not Kind.COMMENT]
        self._at = partial(token_at, self._tokens)

    def edits(self) -> Iterator[Edit]:
        names = {token.name for token in self._tokens}
        opened: list[int] = []
        for index, token in enumerate(self._tokens):
            if token.word == "(":
                opened.append(index)
            elif token.word == ")" and opened:
                yield from self._rewrite_cast_call(opened.pop(), index)
            elif (
                token.word == "::"
                and self._at(index - 1).name
                and self._at(self._path_start(index - 1) - 1).word != "::"
            ):
                yield from self._rewrite_column_cast(index)
            elif token.name in TYPE_FUNCTIONS and "pg_type" in names:
                yield from self._rewrite_function_column(index)
            elif token.word == "*" and self._at(index - 1).word == "distinct" and "typeinfo_tree" in names:
                # asyncpg looks array types up with this query, and would look up bigint[] for it without end.
                # The column is always NULL, because there are no composite types.
                yield Edit(token.end, token.end, " REPLACE (attrtypoids::VARCHAR[] AS attrtypoids)")

    def _rewrite_cast_call(self, opening: int, closing: int) -> Iterator[Edit]:
        """Rewrites a cast such as CAST(x AS regclass) to the macro call that x::regclass becomes."""
        cast, kind, keyword = self._at(opening - 1), self._at(closing - 1), self._at(self._path_start(closing - 1) - 1)
        if cast.word == "cast" and keyword.word == "as" and kind.name in NAMES_OF_OIDS:
            is_name = self._at(opening + 1).kind in _LITERALS
            yield Edit(cast.start, cast.end, f"{kind.name}_{'oid' if is_name else 'name'}")
            yield Edit(keyword.start, kind.end)

    def _rewrite_column_cast(self, index: int) -> Iterator[Edit]:
        cast, last = self._at(index), self._path_end(index + 1)
        kind, first, second = self._at(last), self._at(last + 1), self._at(last + 2)
        start = self._at(self._path_start(index - 1)).start
        if (kind.name, first.word, second.word) == ("regtype", "[", "]"):
            yield Edit(start, start, " regtype_names(")
            yield Edit(cast.start, second.end, ")")
        elif kind.name in NAMES_OF_OIDS and first.word in _EQUALITY and self._literal_type(last + 2) == kind.name:
            # The other side is an oid, so this one must not become a name.
            yield Edit(start, start, f" {kind.name}_oid(")
            yield Edit(cast.start, kind.end, ")")

    def _literal_type(self, index: int) -> str:
        is_cast = self._at(index).kind in _LITERALS and self._at(index + 1).word == "::"
        return self._at(self._path_end(index + 2)).name if is_cast else ""

    def _rewrite_function_column(self, index: int) -> Iterator[Edit]:
        """Converts a column such as typreceive from a function name to an oid where it is compared with a number."""
        start = self._path_start(index)
        sides = ((start - 1, start - 2), (index + 1, self._path_end(index + 2)))
        others = [self._at(operand) for sign, operand in sides if self._at(sign).word in _EQUALITY]
        if self._at(index + 1).word != "::" and any(peer.kind is Kind.NUMBER or peer.name == "oid" for peer in others):
            yield Edit(self._at(start).start, self._at(start).start, " regproc_number(")
            yield Edit(self._at(index).end, self._at(index).end, ")")

    def _path_start(self, index: int) -> int:
        """Returns the index at which the qualified name ending at `index` starts. It may have up to two qualifiers."""
        for _ in range(2):
            index -= 2 * (self._at(index - 1).word == ".")
        return index

    def _path_end(self, index: int) -> int:
        for _ in range(2):
            index += 2 * (self._at(index + 1).word == ".")
        return index


def stub_read_calls(text: str) -> list[Edit]:
    """Returns edits that replace each read() call that has parameters with a placeholder subquery.

    The real columns are not known yet. The subquery therefore has a NULL column for each identifier in `text` that
    could be a column name.
    """
    lexemes = [token for token in tokenize(text) if token.kind is not Kind.COMMENT]
    calls = [call for call in _find_read_calls(lexemes) if any(token.kind is Kind.PARAMETER for token in call)]
    if not 0 < len(calls) <= READS_MAX:
        return []
    # A name that first stands behind AS or a bracket is an alias, which a column would hide from GROUP BY.
    before = {token.name: earlier.word for earlier, token in reversed(list(pairwise(lexemes))) if token.name}
    names = [name for name, word in before.items() if word not in {"as", ")"} and name not in _NO_COLUMNS]
    columns, edits = ", ".join(f"NULL AS {quote_identifier(name)}" for name in names), []
    for call in calls:
        uses = " AND ".join(f"{token.text} IS NULL" for token in call if token.kind is Kind.PARAMETER)
        edits.append(Edit(call[0].start, call[-1].end, f"(SELECT {columns} WHERE {uses})"))
    return edits


def require_named_columns(checked: Checked) -> None:
    """Raises sql.invalid_read if the statement uses `*`, which would select a placeholder's made-up columns."""
    if any(node.get("class") == "STAR" for node in walk_nodes(checked.tree)):
        message = "the columns of read() are unknown until its parameters have values"
        hint = "name and cast the columns, as in SELECT id::bigint FROM read($1), or query a view"
        raise Failure.INVALID_READ.error(message, hint=hint)


def fill_numeric_parameters(checked: Checked) -> Checked:
    """Sets dummy values where DuckDB needs them to bind, as in round(x, $1). The result type is unaffected."""
    calls = [node for node in walk_nodes(checked.tree) if function_name(node) in _CONSTANT_FROM]
    needed = [part for call in calls for part in arguments(call)[_CONSTANT_FROM[function_name(call)] :]]
    names = {node["identifier"] for part in needed for node in walk_nodes(part) if node.get("class") == "PARAMETER"}
    return replace(checked, values={**checked.values, **dict.fromkeys(names, 1)})


def _find_read_calls(lexemes: Sequence[Token]) -> Iterator[Sequence[Token]]:
    start = depth = 0
    for index, (earlier, token) in enumerate(pairwise(lexemes)):
        if depth:
            depth += (token.word == "(") - (token.word == ")")
            if not depth:
                yield lexemes[start : index + 2]
        elif (earlier.name, token.word) == ("read", "("):
            start, depth = index, 1
