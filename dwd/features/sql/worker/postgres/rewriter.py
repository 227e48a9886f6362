"""Rewrites the PostgreSQL syntax that DuckDB cannot parse.

Invariants: an edit inserts only constant text, never a parameter value. The checks for forbidden SQL run on the edited
text, so a faulty edit cannot bypass them.
"""

import datetime as dt
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from dwd.features.sql.core.statements import Dialect, Statement, Value
from dwd.features.sql.guard.edits import Edit
from dwd.features.sql.guard.tokens import Kind, Token, tokenize
from dwd.features.sql.postgres.core.parameters import parse_array
from dwd.features.sql.postgres.core.types import BY_OID, PgType

INFORMATION_SCHEMA = "information"
"""The schema that holds the emulated information_schema views. DuckDB allows no new views in the real one."""

NAMES_OF_OIDS = frozenset({"regclass", "regtype", "regnamespace", "regproc"})
_CLAUSES = frozenset({"select", "from", "where", "group", "having", "order", "limit", "window", "qualify"})
_ELEMENT = re.compile(r'"(?>[^"\\]++|\\.)*+"?|(?P<bare>[^\s,"{}\\]++(?>\s++[^\s,"{}\\]++)*+)')
_SPECIAL = re.compile(r"['()\[\]]")
"""Matches characters that are special in DuckDB's lists, but not in PostgreSQL's arrays."""
_EXACT: dict[str, type] = {"bool": bool, "bytea": bytes, "float8": float, "date": dt.date}
_EXACT |= dict.fromkeys(("timestamp", "timestamptz"), dt.datetime)
"""For each PostgreSQL type, the Python class of the parameter values that need no cast.

Without a cast, a filter on such a parameter can be pushed down to a system table scan.
"""


class Rewriter:
    def __init__(self, statement: Statement) -> None:
        self._statement = statement
        self._is_translated = statement.semantics is Dialect.POSTGRES
        self._tokens = [token for token in tokenize(statement.text) if token.kind is not Kind.COMMENT]
        self._at = partial(token_at, self._tokens)
        self._partners = _match_brackets(self._tokens)
        self.values = dict(statement.parameters)
        self.names = {token.name for token in self._tokens}
        """The names of all functions that the edited text may call."""
        if "format" in self.names:
            self.names.add("quote_ident")  # for %I
        self._aliases = {token.name for index, token in enumerate(self._tokens) if self._at(index + 1).word != "."}
        """The names that occur without a following dot, and so may be aliases.

        If a schema name such as pg_catalog is among them, it is treated as an alias rather than as that schema.
        """
        self.edits: list[Edit] = []
        for edit in sorted(self._find_edits()):
            if not self.edits or edit.start >= self.edits[-1].end:
                self.edits.append(edit)

    def _find_edits(self) -> Iterator[Edit]:
        clauses = [""]
        for index, token in enumerate(self._tokens):
            word = token.word
            if word in {"(", "["}:
                clauses.append("")
            elif word in {")", "]"} and len(clauses) > 1:
                clauses.pop()
            elif word == "select" or (word in _CLAUSES and clauses[-1]):  # trim(x FROM y) has no clauses
                clauses[-1] = word
            if token.kind is Kind.PARAMETER:
                yield from self._rewrite_parameter(index)
            elif word in {"->", "#"} and self._is_translated:
                yield from self._rewrite_json_operator(index)
            elif word == "::":
                yield from self._rewrite_cast(index)
            elif word == "string_to_array" and clauses[-1] == "from" and self._at(index - 1).word in {"from", ","}:
                # A function among the tables is a table of one row.
                if (end := self._partners.get(index + 1)) is not None:
                    yield Edit(token.start, token.start, "unnest([")
                    yield Edit(self._at(end).end, self._at(end).end, "])")
            else:
                yield from self._rewrite_name(index)
                yield from self._rewrite_array_literal(index)

    def _rewrite_name(self, index: int) -> Iterator[Edit]:
        token, following = self._at(index), self._at(index + 1)
        if token.word == "operator" and following.word == "(" and self._at(index + 2).name == "pg_catalog":
            if (end := self._partners.get(index + 1)) is not None:
                yield Edit(token.start, self._at(index + 3).end, " ")
                yield Edit(self._at(end).start, self._at(end).end, " ")
        elif token.word == "collate" and (last := self._at(self._skip_schema(index + 1))).name == "default":
            yield Edit(token.start, last.end, " ")
        elif following.word == "." and token.name in {"pg_catalog", "information_schema"}:
            is_call = self._at(index + 3).word == "("
            if is_call or token.name not in self._aliases:
                is_table = token.name == "information_schema" and not is_call
                yield Edit(token.start, following.end, f" {INFORMATION_SCHEMA}." if is_table else " ")

    def _rewrite_cast(self, index: int) -> Iterator[Edit]:
        """Rewrites casts to types that only PostgreSQL has.

        A cast to regclass or a similar type converts an object's name to its oid, or its oid to its name.
        """
        cast, kind = self._at(index), self._at(self._skip_schema(index + 1))
        if kind.name == "name":
            yield Edit(kind.start, kind.end, "VARCHAR")
        elif kind.name == "jsonb" and not self._is_translated:
            yield Edit(kind.start, kind.end, "JSON")
        elif kind.name in NAMES_OF_OIDS:
            is_name = self._at(index - 1).kind in {Kind.STRING, Kind.PARAMETER}
            function = f"{kind.name}_{'oid' if is_name else 'name'}"
            self.names.add(function)
            start = self._at(self._find_operand_start(index - 1)).start
            yield Edit(start, start, f" {function}(")
            yield Edit(cast.start, kind.end, ")")

    def _rewrite_array_literal(self, index: int) -> Iterator[Edit]:
        """Turns '{a,b}' into DuckDB's '[a,b]'. Does nothing if the later translation step will convert the literal."""
        token = self._at(index)
        if self._is_translated:
            return
        if token.text.startswith("'{") and token.text.endswith("}'") and self._is_array(index):
            yield Edit(token.start + 1, token.start + 2, "[")
            for element in _ELEMENT.finditer(token.text, 2, len(token.text) - 2):
                if _SPECIAL.search(element["bare"] or ""):
                    yield from (Edit(token.start + edge, token.start + edge, '"') for edge in element.span())
            yield Edit(token.end - 2, token.end, "]'" if self._at(index + 1).word == "::" else "]'::VARCHAR[]")

    def _rewrite_json_operator(self, index: int) -> Iterator[Edit]:
        """Renames JSON operators so that they parse as in PostgreSQL.

        DuckDB gives -> the lowest precedence, and cannot parse #>.
        """
        token = self._at(index)
        for written, name in (("->", "~>"), ("#>>", "~/>>"), ("#>", "~/>")):
            if self._statement.text.startswith(written, token.start) and self._at(index - 1).word != "<":
                yield Edit(token.start, token.start + len(written), f" {name} ")
                return

    def _rewrite_parameter(self, index: int) -> Iterator[Edit]:
        """Casts a parameter to the type that the client declared for it.

        The types of the result columns, as described to the client, then do not depend on the parameter's value.
        """
        token, oids = self._at(index), self._statement.parameter_oids
        name = token.text[1:]
        value = self.values.get(name)
        if isinstance(value, str) and self._is_array(index):
            with suppress(ValueError):
                self.values[name] = tuple(parse_array(value))
        number = int(name) if name.isascii() and name.isdigit() and len(name) < 6 else 0
        kind = BY_OID.get(oids[number - 1]) if 0 < number <= len(oids) else None
        if kind is not None and _needs_cast(kind, value) and self._at(index - 1).word not in {"=>", ":="}:
            target = kind.duckdb.replace("FLOAT", "REAL")  # PostgreSQL's float is a double
            if self._at(index + 1).word == "[":  # the subscript would be read as a part of the type
                yield Edit(token.start, token.start, "(")
                yield Edit(token.end, token.end, f"::{target})")
            else:
                yield Edit(token.end, token.end, f"::{target} ")

    def _is_array(self, index: int) -> bool:
        """Returns whether the token must be an array: it is the argument of ANY or ALL, or is cast to an array type."""
        if self._at(index + 1).word == "::":
            return self._at(self._skip_schema(index + 2) + 1).word == "["
        return self._at(index - 2).word in {"any", "all"} and self._partners.get(index - 1) == index + 1

    def _find_operand_start(self, index: int) -> int:
        """Returns the index of the first token of the operand that ends at `index`."""
        while True:
            if self._at(index).word in {")", "]"}:
                index = self._partners.get(index, index)
                before = self._at(index - 1)
                index -= bool(before.name) and before.end == self._at(index).start
            if self._at(index - 1).word not in {".", "::"} or index < 2:
                return index
            index -= 2

    def _skip_schema(self, index: int) -> int:
        return index + 2 if self._at(index).name == "pg_catalog" and self._at(index + 1).word == "." else index


def token_at(found: list[Token], index: int) -> Token:
    return found[index] if 0 <= index < len(found) else Token(Kind.SIGN, "", 0, 0)


def _needs_cast(kind: PgType, value: Value) -> bool:
    """Returns whether a parameter needs a cast to its declared type.

    Text is left untyped. A numeric value is not cast, because a cast to DECIMAL would round it.
    """
    scalar = kind.element or kind
    if scalar.duckdb == "VARCHAR":
        return False
    return value is None or not (scalar.name == "numeric" or type(value) is _EXACT.get(kind.name))


def _match_brackets(lexemes: list[Token]) -> dict[int, int]:
    """Maps the index of each bracket to the index of its matching bracket."""
    partners, opened = {}, []
    for index, token in enumerate(lexemes):
        if token.word in {"(", "["}:
            opened.append(index)
        elif token.word in {")", "]"} and opened:
            partners[index] = opened.pop()
            partners[partners[index]] = index
    return partners
