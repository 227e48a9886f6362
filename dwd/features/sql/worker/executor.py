"""Executes a query in DuckDB, and sends the result's columns, rows or query plan to the daemon.

The query must already be validated, and its files and tables must be registered with DuckDB.
"""

import re
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

import duckdb
import pyarrow as pa
from duckdb import DuckDBPyRelation, StatementType

from dwd.base.json_form import to_json
from dwd.base.units import MIB
from dwd.features.sql.core.answers import Column, Head
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.frames import FRACTION_WHOLE, Kind
from dwd.features.sql.core.statements import Encoding, Mode, Statement, Value
from dwd.features.sql.worker.encoders.arrow import ArrowEncoder
from dwd.features.sql.worker.encoders.base import Encoder
from dwd.features.sql.worker.encoders.lines import CsvEncoder, JsonEncoder
from dwd.features.sql.worker.failures import add_column_hint, translate_failure
from dwd.features.sql.worker.postgres.copy_rows import copy_encoder
from dwd.features.sql.worker.postgres.rows import PostgresEncoder
from dwd.features.sql.worker.query import Query

BATCH_ROWS = 2048
BATCH_BYTES = MIB
FRACTION_SECONDS = 0.2
_OFFSET = re.compile(r'[{,]"position":"([0-9]+)"')


@dataclass(frozen=True, slots=True, kw_only=True)
class Compiled:
    """A query that is ready for DuckDB, with details for its plan and error messages."""

    text: str
    values: Mapping[str, Value] = field(repr=False)
    parameters: tuple[str, ...] = ()
    """The names of the caller's parameters."""
    parameter_types: Mapping[str, str] = field(default_factory=dict)
    """The PostgreSQL names of the types that were inferred for untyped parameters."""
    explain: Mode | None = None
    """Set if the caller wrote EXPLAIN. The lines of the plan are then the rows."""
    position: Callable[[int], int]
    """Turns a byte offset into `text` into a position in the caller's text."""
    scans: tuple[str, ...] = ()
    """Lines that describe each system table scan. They precede DuckDB's plan."""
    table_columns: tuple[str, ...] = ()
    """All columns of the scanned system tables, for error hints."""
    sampled: bool = False
    """Whether the columns were inferred from only some of the files. The other files may then have more columns."""


def execute_query(query: Query, compiled: Compiled) -> None:
    with _report_progress(query):
        plan = _run(query, compiled)
    query.daemon.tell(Kind.DONE, plan.encode())


def _run(query: Query, compiled: Compiled) -> str:
    """Sends the columns and the rows. Returns the plan, if the mode asks for one."""
    mode = query.statement.mode
    require_query(query.connection, compiled.text)
    relation = _bind(query, compiled)
    if mode in {Mode.EXPLAIN, Mode.ANALYZE}:
        _send_head(query, compiled, relation)
        return _explain(query, compiled, mode)
    if compiled.explain is not None:
        lines = _explain(query, compiled, compiled.explain).splitlines() if mode is Mode.RUN else []
        relation = query.connection.sql('SELECT unnest(?::VARCHAR[]) AS "QUERY PLAN"', params=[lines])
    _send_head(query, compiled, relation)
    if mode is Mode.RUN:
        _send_rows(query, relation)
    return ""


def require_query(connection: duckdb.DuckDBPyConnection, text: str) -> None:
    """Rejects anything but one SELECT.

    This is a second line of defense after `dwd.features.sql.guard`. It matters because DuckDB's `sql()` merely prepares
    a SELECT, but runs any other statement immediately.
    """
    kinds = [statement.type for statement in connection.extract_statements(text)]
    if kinds != [StatementType.SELECT]:
        raise Failure.READ_ONLY.error("the statement is not a query")


def _bind(query: Query, compiled: Compiled) -> DuckDBPyRelation:
    try:
        # nosemgrep: sql-from-values - the caller's own statement, which the guard has checked
        return query.connection.sql(compiled.text, params=dict(compiled.values))
    except (duckdb.BinderException, duckdb.CatalogException) as error:
        failure, origin = translate_failure(error, query.limits)
        if origin:
            raise
    # A relation's error has no position, so EXPLAIN is run to get one.
    try:
        _explain(query, compiled, Mode.EXPLAIN)
    except duckdb.Error as error:
        if offset := _OFFSET.search(str(error)):
            failure.fields["position"] = compiled.position(int(offset[1]) - len("EXPLAIN "))
    if failure.code == Failure.NO_SUCH_COLUMN.code:
        failure = add_column_hint(failure, query.statement.text, compiled.table_columns)
        if compiled.sampled:
            failure.hint += " (if only some files have the column, set union_by_name => true)"
    raise failure


def _send_head(query: Query, compiled: Compiled, relation: DuckDBPyRelation) -> None:
    kinds = ("NULL" if kind.id == "null" else str(kind) for kind in relation.types)
    columns = tuple(Column(name=name, type=kind) for name, kind in zip(relation.columns, kinds, strict=True))
    parameters = tuple(Column(name=name, type=compiled.parameter_types.get(name, "")) for name in compiled.parameters)
    query.daemon.tell(Kind.HEAD, to_json(Head(columns=columns, parameters=parameters)))


def _send_rows(query: Query, relation: DuckDBPyRelation) -> None:
    encoder = copy_encoder(query.statement.copy) if query.statement.copy else encoder_for(query.statement)
    for batch in encoder.select(relation).to_arrow_reader(BATCH_ROWS):
        for piece in _split_batch(batch):
            query.daemon.tell(Kind.BATCH, encoder.encode(piece), piece.num_rows)
    if rest := encoder.finish():
        query.daemon.tell(Kind.BATCH, rest)


def _split_batch(batch: pa.RecordBatch) -> Iterator[pa.RecordBatch]:
    if batch.num_rows > 1 and batch.nbytes > BATCH_BYTES:
        yield from _split_batch(batch.slice(0, batch.num_rows // 2))
        yield from _split_batch(batch.slice(batch.num_rows // 2))
    elif batch.num_rows:
        yield batch


def _explain(query: Query, compiled: Compiled, mode: Mode) -> str:
    verb = "EXPLAIN ANALYZE " if mode is Mode.ANALYZE else "EXPLAIN "
    # nosemgrep: sql-from-values - as in `_bind`
    rows = query.connection.execute(verb + compiled.text, dict(compiled.values)).fetchall()
    return "\n".join((*compiled.scans, *(plan for _, plan in rows)))


@contextmanager
def _report_progress(query: Query) -> Iterator[None]:
    finished = threading.Event()

    def send_progress() -> None:
        while not finished.wait(FRACTION_SECONDS):
            if (percent := query.connection.query_progress()) >= 0:
                query.daemon.tell(Kind.FRACTION, number=int(min(percent, 100) / 100 * FRACTION_WHOLE))

    thread = threading.Thread(target=send_progress, name="fractions", daemon=True)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()


def encoder_for(statement: Statement) -> Encoder:
    match statement.encoding:
        case Encoding.JSON:
            return JsonEncoder()
        case Encoding.CSV:
            return CsvEncoder()
        case Encoding.ARROW:
            return ArrowEncoder()
        case Encoding.POSTGRES:
            return PostgresEncoder(statement.binary_columns)
