"""Validates a PostgreSQL client's statement, and binds the functions and catalog tables that it references."""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace

from dwd.base.errors import DwError
from dwd.base.sql_text import quote_identifier
from dwd.features.sql.core.errors import Failure, position
from dwd.features.sql.core.statements import Dialect, Value
from dwd.features.sql.guard.check import check
from dwd.features.sql.guard.checked import Checked, Read, Vocabulary
from dwd.features.sql.guard.edits import Edit, apply_edits, original_index
from dwd.features.sql.guard.reads import PATTERNS_MAX
from dwd.features.sql.postgres.core.parameters import parse_array
from dwd.features.sql.postgres.core.settings import DATABASE, SCHEMA
from dwd.features.sql.worker.postgres.contents import Contents
from dwd.features.sql.worker.postgres.functions import FUNCTIONS, define_macros
from dwd.features.sql.worker.postgres.relations import COLUMNS, INFORMATION, build_catalog_table
from dwd.features.sql.worker.postgres.rewriter import INFORMATION_SCHEMA, Rewriter
from dwd.features.sql.worker.postgres.translation.columns import SET_FUNCTIONS
from dwd.features.sql.worker.query import Query

_RELATIONS = {tuple(name.replace(INFORMATION, f"{INFORMATION_SCHEMA}.").split(".")): name for name in COLUMNS}
"""The names of the catalog tables, keyed by the qualified name under which the rewritten query refers to them."""


def check_postgres(query: Query) -> tuple[Checked, Callable[[int], int]]:
    """Rewrites and validates the query's statement, and creates the macros and catalog tables that it uses.

    Returns the executable statement, and a function that maps its byte offsets to positions in the client's original
    text.
    """
    rewriting = Rewriter(query.statement)
    text = apply_edits(query.statement.text, rewriting.edits)
    # The guard lets a refused function pass only if it is replaced for this very query.
    functions = FUNCTIONS & rewriting.names
    translated = SET_FUNCTIONS if query.statement.semantics is Dialect.POSTGRES else frozenset()
    vocabulary = Vocabulary(
        qualifiers=frozenset({(SCHEMA,), (DATABASE, SCHEMA)}),
        relations=frozenset(_RELATIONS),
        functions=functions,
        table_functions=functions & {"pg_get_keywords"} | translated,
    )
    with map_error_positions(text, rewriting.edits) as original:
        checked = check(replace(query.statement, text=text, parameters=rewriting.values), query.catalogue, vocabulary)
    connection = query.connection
    contents = Contents(query.catalogue, query.statement.settings, query.statement.cursors)
    define_macros(connection, functions, contents)
    for path in checked.relations:
        name = _RELATIONS[path]
        connection.register(name, build_catalog_table(name, contents.rows(name)))
        if len(path) > 1:
            connection.execute(f"CREATE SCHEMA IF NOT EXISTS {quote_identifier(path[0])}")
            connection.execute(
                f"CREATE VIEW {quote_identifier(path[0])}.{quote_identifier(path[1])} AS FROM {quote_identifier(name)}"
            )
    reads = tuple(_parse_list_parameters(read, query.statement.parameters.values()) for read in checked.reads)
    return replace(checked, reads=reads), lambda offset: original(checked.position(offset))


@contextmanager
def map_error_positions(text: str, edits: Sequence[Edit]) -> Iterator[Callable[[int], int]]:
    """Yields a function that maps edited positions to original ones, and applies it to any DwError raised."""

    def to_original_position(place: int) -> int:
        return original_index(text, edits, len(text[: place - 1].encode())) + 1

    try:
        yield to_original_position
    except DwError as error:
        if place := position(error):
            error.fields["position"] = to_original_position(place)
        raise


def _parse_list_parameters(read: Read, parameters: Collection[Value]) -> Read:
    """Parses `{a,b}` parameters into lists. Drivers such as psycopg send untyped string lists that way."""

    def parse_list(value: Value) -> tuple[str, ...]:
        with suppress(ValueError):
            if isinstance(value, str) and value in parameters and None not in (items := parse_array(value)):
                return tuple(map(str, items))
        return ()

    patterns = () if read.patterns[1:] else parse_list(read.patterns[0])
    if len(patterns) > PATTERNS_MAX:
        raise Failure.INVALID_READ.error(f"read() takes a list of at most {PATTERNS_MAX} patterns")
    lists = {name: items for name in ("names", "nullstr") if (items := parse_list(read.options.get(name)))}
    return replace(read, patterns=patterns or read.patterns, options={**read.options, **lists})
