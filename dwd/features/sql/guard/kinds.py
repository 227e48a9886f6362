"""Checks that a text contains a single read-only statement, before DuckDB sees it."""

import logging
from collections.abc import Sequence

from sqlglot import exp
from sqlglot.dialects.duckdb import DuckDB

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import TEXT_BYTES_MAX, Mode
from dwd.features.sql.guard.edits import Edit
from dwd.features.sql.guard.tokens import Kind, Token, tokenize

NESTING_MAX = 100
SQLGLOT_TOKENS_MAX = 10_000
SQLGLOT_NODES_MAX = 10_000
"""The most syntax nodes that sqlglot may create. Discarded nodes count too, so this also limits backtracking."""

_QUERIES = frozenset({"select", "with", "from", "values", "table", "describe", "desc", "summarize", "pivot", "unpivot"})
_WRITES = frozenset(
    """
    alter analyze checkpoint comment create delete drop force grant import insert merge refresh reindex replace revoke
    truncate update upsert vacuum
    """.split()  # noqa: SIM905 - a list would take a line for each
)
_FILES = "use read('bucket/prefix/*.parquet') to read objects, and dwctl sql to save results as CSV, JSON or Arrow"
_VIEWS = "use `dwctl sql table` to create and drop views of files, or WITH to name a query"
_EXTENSIONS = "Parquet, CSV, JSON and time zones are built in; no other extensions can be loaded"
_SETTINGS = "query limits are controlled by the cluster settings sql.*"
_PARAMETERS = "send the query directly, with its parameters"
_TRANSACTIONS = "each query runs independently"
_UNSUPPORTED = {
    **dict.fromkeys(("attach", "connect", "copy", "detach", "disconnect", "export", "use"), _FILES),
    **dict.fromkeys(("install", "load"), _EXTENSIONS),
    **dict.fromkeys(("reset", "set"), _SETTINGS),
    **dict.fromkeys(("call", "deallocate", "declare", "do", "exec", "execute", "prepare"), _PARAMETERS),
    **dict.fromkeys(("abort", "begin", "commit", "end", "rollback", "savepoint", "start"), _TRANSACTIONS),
}
_WRITING_NODES = (exp.Insert, exp.Update, exp.Delete, exp.Merge, exp.Copy, exp.Create, exp.Drop, exp.Into, exp.Lock)
_TABLE_INFO = (
    "SELECT (row_number() OVER () - 1)::INTEGER AS cid, column_name AS name, column_type AS type, \"null\" = 'NO' AS "
    '"notnull", "default" AS dflt_value, false AS pk FROM (DESCRIBE '
)
TABLE_NAMES = "tables"
"""The parameter that supplies the result of SHOW TABLES."""

# sqlglot logs pieces of the text that it does not understand.
logging.getLogger("sqlglot").disabled = True


@frozen
class BareQuery:
    """A statement whose type is allowed, with the edits that reduce it to a plain query."""

    tokens: Sequence[Token]
    """The query's tokens, without comments, semicolons or the EXPLAIN prefix. Empty for SHOW and PRAGMA."""
    edits: tuple[Edit, ...]
    """The edits that reduce the text to a single SELECT."""
    explain: Mode | None = None
    lists_tables: bool = False


def extract_single_query(text: str) -> BareQuery:
    """Extracts the query. Raises a DwError unless the text is exactly one read-only statement."""
    _check_characters(text)
    lexemes = _tokenize_statement(text)
    words = [token.word for token in lexemes]
    if words in (["show", "tables"], ["pragma", "show_tables"]):
        listing = Edit(0, len(text), "SELECT unnest($tables::VARCHAR[]) AS name")
        return BareQuery(tokens=(), edits=(listing,), lists_tables=True)
    if words == ["pragma", "version"]:
        return BareQuery(tokens=(), edits=(Edit(0, len(text), "SELECT * FROM pragma_version()"),))
    if words[:3] == ["pragma", "table_info", "("] and words[4:] == [")"]:
        return BareQuery(
            tokens=(), edits=(Edit(0, lexemes[3].start, _TABLE_INFO), Edit(lexemes[3].end, len(text), ")"))
        )
    explain, skipped = _parse_explain(words)
    first = next((token for token in lexemes[skipped:] if token.word != "("), lexemes[-1])
    if first.word not in _QUERIES:
        raise _build_rejection(first)
    lexemes = lexemes[skipped:]
    _refuse_writing_parts(text, lexemes)
    edits = [Edit(0, lexemes[0].start), Edit(lexemes[-1].end, len(text))]
    if first.word in ("describe", "desc", "summarize") and words[skipped + 1 : skipped + 3] == ["read", "("]:
        # DuckDB describes a table or a query, and a call is neither.
        edits.append(Edit(first.end, first.end, " FROM"))
    return BareQuery(tokens=lexemes, edits=tuple(edits), explain=explain)


def _check_characters(text: str) -> None:
    try:
        size = len(text.encode())
    except UnicodeEncodeError as error:
        raise Failure.INVALID_TEXT.error("the query is not valid Unicode", position=error.start + 1) from None
    if size > TEXT_BYTES_MAX:
        raise Failure.TOO_LONG.error(f"the query is {size:,} bytes long; the limit is {TEXT_BYTES_MAX:,}")
    if "\0" in text:
        raise Failure.INVALID_TEXT.error("the query contains a NUL byte", position=text.index("\0") + 1)


def _tokenize_statement(text: str) -> list[Token]:
    lexemes: list[Token] = []
    depth, ended = 0, False
    for token in tokenize(text):
        word, position = token.word, token.start + 1
        if not token.closed:
            what = {Kind.STRING: "string", Kind.QUOTED: "quoted name", Kind.COMMENT: "comment"}[token.kind]
            raise Failure.SYNTAX.error(f"unterminated {what}", hint="add the closing delimiter", position=position)
        if word == ";":
            ended = bool(lexemes)
        elif token.kind is not Kind.COMMENT:
            if ended:
                raise Failure.SEVERAL_STATEMENTS.error("multiple statements are not allowed", position=position)
            depth += (word in ("(", "[", "{")) - (word in (")", "]", "}"))
            if depth > NESTING_MAX:
                raise Failure.TOO_COMPLEX.error(
                    f"brackets are nested more than {NESTING_MAX} levels deep", position=position
                )
            lexemes.append(token)
    if not lexemes:
        raise Failure.EMPTY.error("the query is empty")
    return lexemes


def _parse_explain(words: list[str]) -> tuple[Mode | None, int]:
    """Returns the EXPLAIN mode, if any, and the number of tokens in the EXPLAIN prefix."""
    if words[0] != "explain":
        return None, 0
    for prefix in (["analyze"], ["analyse"], ["(", "analyze", ")"]):
        if words[1 : 1 + len(prefix)] == prefix:
            return Mode.ANALYZE, 1 + len(prefix)
    return Mode.EXPLAIN, 1


def _build_rejection(first: Token) -> DwError:
    word, position = first.word, first.start + 1
    if word in _WRITES:
        hint = _VIEWS if word in {"create", "drop"} else ""
        return Failure.READ_ONLY.error(
            f"{word.upper()} is not allowed because SQL is read-only", hint=hint, position=position
        )
    if word in _UNSUPPORTED:
        return Failure.NOT_SUPPORTED.error(
            f"{word.upper()} is not supported", hint=_UNSUPPORTED[word], position=position
        )
    if word == "pragma":
        hint = "use PRAGMA show_tables, PRAGMA table_info(NAME) or PRAGMA version"
        return Failure.NOT_SUPPORTED.error("this PRAGMA is not supported", hint=hint, position=position)
    if word == "show":
        return Failure.NOT_SUPPORTED.error(
            "this form of SHOW is not supported", hint="use SHOW TABLES or DESCRIBE", position=position
        )
    hint = "start the query with SELECT, WITH, FROM, VALUES, DESCRIBE or SUMMARIZE"
    return Failure.SYNTAX.error("expected the start of a query", hint=hint, position=position)


def _refuse_writing_parts(text: str, lexemes: Sequence[Token]) -> None:
    """Rejects statements that start as queries but write, such as WITH ... DELETE and SELECT ... INTO.

    sqlglot does not know all of DuckDB's grammar. Text that it cannot parse is left to DuckDB's parser, which always
    runs and gives better errors.
    """
    if len(lexemes) > SQLGLOT_TOKENS_MAX:
        return
    dialect, source = DuckDB(), text[lexemes[0].start : lexemes[-1].end]
    try:
        trees = dialect.parser(max_nodes=SQLGLOT_NODES_MAX).parse(dialect.tokenize(source), source)
    except Exception:  # noqa: BLE001 - on odd text, its builders of functions raise errors of any class
        return
    for tree in trees:
        if tree is not None and (part := tree.find(*_WRITING_NODES)):
            word = "for" if isinstance(part, exp.Lock) else part.key
            position = next((token for token in lexemes if token.word == word), lexemes[0]).start + 1
            what = "FOR UPDATE" if isinstance(part, exp.Lock) else word.upper()
            raise Failure.READ_ONLY.error(f"{what} is not allowed because SQL is read-only", position=position)
