"""Explains every SQL statement of the state machines, and refuses a scan or a sort that no limit bounds.

A statement runs while its group applies nothing else. One key can have a million versions, and one shard 100,000
buckets, so a range of an index is no better than a scan. If a test fails, rewrite the statement. Only if something
else bounds its rows, say what in `tests.support.meta.statement_bounds`.
"""

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import apsw
import pytest

import dwd.meta.core
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST
from dwd.meta.store import database
from dwd.meta.store.stored_order import StoredOrder
from tests.support.fakes.meta_group import SHARD, Group
from tests.support.meta import statement_bounds, statement_samples
from tests.support.sql_plans import Cost, Loop, find_unbounded_loops
from tests.support.sql_statements import NoSample, Statement, find_functions, find_statements

CORE = Path(dwd.meta.core.__file__).parent
CHANGES_SCHEMA = re.compile(r"\s*(CREATE|DROP|ALTER)\b")
Databases = dict[str, apsw.Connection]


@pytest.fixture(scope="module")
def databases(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Databases]:
    """A database of each kind of group at the newest version, with what merges and rollbacks add for a while."""
    with ExitStack() as stack:
        connections = {}
        for kind, number in (("shard", SHARD), ("control", CONTROL_GROUP), ("audit", AUDIT_GROUP)):
            group = stack.enter_context(closing(Group(tmp_path_factory.mktemp(kind), number)))
            for version in range(group.machine.version() + 1, NEWEST + 1):
                group.send(SetVersion(version=version))
            connection = connections[kind] = database.connect(group.machine.live.path, vfs="")
            stack.callback(connection.close)
            connection.execute("CREATE TABLE renumbered (old INTEGER PRIMARY KEY, new)")
            connection.execute("CREATE TABLE iam_rows (number PRIMARY KEY)")
            connection.execute("ATTACH ? AS other", (str(group.machine.live.path),))
        yield connections


def list_statements() -> list[Statement]:
    """Returns every statement of the state machines that reads or writes rows."""
    statements: list[Statement] = []
    for path in sorted(CORE.rglob("*.py")):
        module = ".".join(path.relative_to(CORE).with_suffix("").parts)
        for name, function in find_functions(f"dwd.meta.core.{module}"):
            samples = {**statement_samples.EVERYWHERE, **statement_samples.BY_FUNCTION.get(f"{module}.{name}", {})}
            try:
                statements += find_statements(f"dwd.meta.core.{module}", f"{module}.{name}", function, samples)
            except NoSample as error:
                pytest.fail(f"{module}.{name}: {error}; add it to {statement_samples.__name__}")
    return [statement for statement in statements if not CHANGES_SCHEMA.match(statement.sql)]


def find_loops(databases: Databases, statement: Statement) -> list[Loop]:
    """Explains the statement in its own kind of group, or else in the first in which it is valid."""
    sql = statement.sql.replace(" AND version = 0", "")  # it holds for every row of `objects`
    errors = []
    for kind in sorted(databases, key=lambda kind: not statement.function.startswith(kind)):
        try:
            return list(find_unbounded_loops(databases[kind], sql, first_row_only=statement.first_row_only))
        except apsw.SQLError as error:
            errors.append(error)
    pytest.fail(f"{statement.function} has a statement that cannot be explained: {errors[0]}\n{sql}")


@pytest.mark.slow
def test_every_statement_reads_a_bounded_number_of_rows(databases: Databases) -> None:
    large: dict[str, str] = {}
    small: set[str] = set()
    for statement in list_statements():
        for loop in find_loops(databases, statement):
            if entry := statement_bounds.find_small_range(loop):
                small.add(entry)
            elif not statement.function.startswith(statement_bounds.ONE_TIME):
                large[f"{statement.function} {loop.cost.name} {loop.table}"] = " ".join(statement.sql.split())

    refused = [f"{name}: {sql}" for name, sql in large.items() if name not in statement_bounds.EXCEPTIONS]
    assert not refused, "\n".join(["no limit bounds these statements:", *refused])
    unused = (statement_bounds.EXCEPTIONS - large.keys()) | (statement_bounds.SMALL.keys() - small)
    assert not unused, f"delete these from {statement_bounds.__name__}: {sorted(unused)}"


def test_scan_of_every_table_neither_sorts_nor_skips_rows(databases: Databases) -> None:
    for connection in databases.values():
        for (table,) in list(connection.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")):
            order = StoredOrder(connection, table)
            for sql in (order.first, *order.following):
                assert not list(find_unbounded_loops(connection, sql)), sql


@pytest.mark.parametrize(
    ("sql", "costs"),
    [
        ("SELECT * FROM versions WHERE bucket = ? AND key = ? AND stamp = ?", []),
        ("SELECT * FROM versions WHERE bucket = ? AND key > ? ORDER BY key, stamp DESC LIMIT ?", []),
        ("SELECT max(stamp) FROM versions WHERE bucket = ? AND key = ?", []),
        ("SELECT * FROM (SELECT * FROM versions WHERE bucket = ? ORDER BY key LIMIT ?) ORDER BY size", []),
        ("SELECT count(*) FROM versions", [Cost.READS]),
        ("SELECT count(*) FROM versions WHERE bucket = ? AND key = ? LIMIT 1", [Cost.READS]),
        ("DELETE FROM versions WHERE bucket = ?", [Cost.READS]),
        ("SELECT * FROM versions WHERE bucket = ? ORDER BY key, stamp LIMIT ?", [Cost.SORTS]),
        ("SELECT * FROM versions WHERE bucket = ? AND key = ? AND marker LIMIT 1", [Cost.SKIPS]),
        ("SELECT * FROM versions WHERE (bucket, key) > (?, ?) LIMIT 1", [Cost.SKIPS]),
        ("SELECT * FROM gc AS a JOIN gc AS b USING (since) WHERE a.block > ? LIMIT 1", [Cost.SORTS]),
    ],
)
def test_unbounded_statement_is_recognized(databases: Databases, sql: str, costs: list[Cost]) -> None:
    assert [loop.cost for loop in find_unbounded_loops(databases["shard"], sql)] == costs
