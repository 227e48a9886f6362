"""Rewrites the SQL idioms that PostgreSQL drivers use to read the system catalog, so that DuckDB can run them.

This step runs before `check_postgres`, which validates the statement.

Invariants: an edit never inserts a parameter value into the SQL text. The edited text is what gets validated, so an
edit cannot bypass the checks for forbidden SQL.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from dwd.features.sql.core.statements import Mode
from dwd.features.sql.guard.checked import Checked
from dwd.features.sql.guard.edits import Edit, apply_edits
from dwd.features.sql.guard.tokens import Kind, tokenize
from dwd.features.sql.worker.postgres.contents import TYPE_FUNCTIONS
from dwd.features.sql.worker.postgres.dialect import check_postgres, map_error_positions
from dwd.features.sql.worker.postgres.placeholders import (
    fill_numeric_parameters,
    require_named_columns,
    stub_read_calls,
)
from dwd.features.sql.worker.postgres.rewriter import NAMES_OF_OIDS, token_at
from dwd.features.sql.worker.query import Query

_EQUALITY = frozenset({"=", "<>", "!="})
_LITERALS = frozenset({Kind.STRING, Kind.PARAMETER})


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
