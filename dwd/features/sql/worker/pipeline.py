"""Runs a worker's lifecycle: warm up, receive one query, check it, bind its sources and send the result."""

import os
from functools import partial

import duckdb

from dwd.base.json_form import to_json
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.frames import Findings, Kind, Protection, Ready
from dwd.features.sql.core.statements import Dialect, Limits, Statement
from dwd.features.sql.guard.check import check
from dwd.features.sql.guard.checked import Checked
from dwd.features.sql.guard.watch import detect_injections
from dwd.features.sql.worker import database, sandbox
from dwd.features.sql.worker.coercion import require_exact, with_exact_parameters
from dwd.features.sql.worker.daemon import Daemon
from dwd.features.sql.worker.executor import Compiled, execute_query
from dwd.features.sql.worker.failures import translate_failure
from dwd.features.sql.worker.files.binding import bind_files, options_hint
from dwd.features.sql.worker.files.system import FoundFiles
from dwd.features.sql.worker.postgres.introspection import check_with_introspection
from dwd.features.sql.worker.postgres.parameter_types import cast_parameters, infer_parameter_types
from dwd.features.sql.worker.postgres.translation.translator import Position, translate_query
from dwd.features.sql.worker.query import Query
from dwd.features.sql.worker.spills import Spills
from dwd.features.sql.worker.tables.binding import bind_tables

_SAMPLE = Statement(text="SELECT count(*), sum((a * 2)::BIGINT) FROM read('bucket/*') WHERE b = 'c' AND d < 1")


class WorkerState:
    """The state that a worker starts with.

    It is built once by the template process, from which all workers are forked. Each worker gets its own copy.

    Hazard: it must hold no thread, because a thread does not survive a fork. It must hold no key or random seed,
    because all workers would share the same one.
    """

    def __init__(self) -> None:
        self.daemon = Daemon()
        self.files, self.spills = FoundFiles(self.daemon.read, self.daemon.fail), Spills(self.daemon.fail)
        self.connection = database.connect(self.files, self.spills)


def serve_one_query(state: WorkerState, protections: frozenset[Protection]) -> None:
    daemon, connection, limits = state.daemon, state.connection, Limits()
    try:
        daemon.tell(Kind.READY, to_json(Ready(process=os.getpid(), protections=protections)))
        if not daemon.has_task():
            _warm_up(connection)
        task = daemon.receive_task()
        limits = task.limits
        sandbox.set_resource_limits(limits)
        if zone := task.statement.settings.get("timezone"):
            connection.execute("SET GLOBAL TimeZone = ?", [zone])
        database.apply_limits_and_lock(connection, state.spills, limits, task.statement.semantics)
        query = Query(
            connection=connection,
            files=state.files,
            daemon=daemon,
            statement=task.statement,
            catalogue=task.catalogue,
            limits=limits,
        )
        execute_query(query, compile_query(query))
    except Exception as error:  # noqa: BLE001 - the caller is told of every kind
        daemon.fail(*translate_failure(error, limits))


def _warm_up(connection: duckdb.DuckDBPyConnection) -> None:
    """Runs a sample query while the worker is idle.

    A newly forked process takes copy-on-write page faults in its first query. The sample takes them early, so that the
    real query starts faster.
    """
    detect_injections(_SAMPLE)
    check(_SAMPLE, Catalogue())
    connection.execute("SELECT count(*), sum(n * 2) FROM range(2) t(n) WHERE n::VARCHAR < ?", ["1"]).to_arrow_table()


def compile_query(query: Query) -> Compiled:
    """Scans the statement for SQL injection, validates it, and binds everything that it references."""
    query.daemon.tell(Kind.FINDINGS, to_json(Findings(findings=detect_injections(query.statement))))
    if query.statement.dialect is Dialect.POSTGRES:
        checked, position = check_with_introspection(query)
    else:
        checked = check(query.statement, query.catalogue)
        position = checked.position
    query.daemon.options_hint = options_hint(checked)
    sampled = bind_files(query, checked)
    if types := infer_parameter_types(query, checked):
        checked, position = cast_parameters(checked, position, types)
    finish = partial(_finish_compiling, query, {name: kind.name for name, kind in types.items()}, sampled=sampled)
    if query.statement.semantics is not Dialect.POSTGRES:
        return finish(checked, position)
    return finish(*translate_query(query.connection, checked, position))


def _finish_compiling(
    query: Query, types: dict[str, str], checked: Checked, position: Position, *, sampled: bool
) -> Compiled:
    checked = with_exact_parameters(query.connection, checked, query.statement.dialect)
    require_exact(query.connection, checked.values)
    scans = bind_tables(query.connection, checked, query.daemon.scan)
    return Compiled(
        text=checked.text,
        values=checked.values,
        parameters=checked.parameters,
        parameter_types=types,
        explain=checked.explain,
        position=position,
        scans=scans,
        sampled=sampled,
        table_columns=tuple(column.name for table in checked.tables for column in table.columns),
    )
