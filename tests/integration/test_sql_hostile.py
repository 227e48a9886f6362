"""Hostile queries, hostile files and faults, through every door of a real node.

After each test the node must answer at every door, must have logged no error, and must hold no process, socket or
temporary file of a query. A few of these attacks also run in `make test`: see test_owasp.py.
"""

import json
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import cycle, islice
from pathlib import Path
from random import Random  # noqa: TID251 - contents, not decisions of the daemon

import pytest

from dwd.features.sql.core.statements import Statement
from dwd.features.sql.engine.pool import SPARES
from dwd.features.sql.guard.watch import detect_injections
from tests.integration.owasp import SECRET, Target, attacked
from tests.integration.sql_doors import Door, Footprint, Grpc, Refused, ask, outcome, state_of
from tests.sql_corpus.attacks import sample
from tests.support.daemons.harness import until
from tests.support.fakes import lying_files

pytestmark = pytest.mark.campaign

ENDLESS = "select sum(hash(a.range, b.range)) from range(1000000000) a, range(1000000000) b"
SPILLING = (
    "select sum(levenshtein(text, repeat('b', 100000)))"
    " from (select repeat('a', 1000) || range as text from range(200000) order by hash(range) offset 1)"
)
"""It sorts more than its memory holds, and then computes for hours."""
TIMEOUT, MEMORY, SPACE, TOO_LARGE, TOO_COMPLEX = "57014", "53200", "53100", "54000", "54001"
BUSY, DENIED, LOST, BAD_FILE, BAD_DATA = "53300", "42501", "58000", "22P04", "22000"
LIMITS = {TIMEOUT, MEMORY, SPACE, TOO_LARGE, TOO_COMPLEX}
USUAL = ("sql.timeout=5m", "sql.memory=128MiB", "sql.temporary_space=8GiB", "sql.watch.answer=alert")
"""The watch lets everything through here, so that the tests meet what stands behind it."""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Target, Footprint]]:
    with attacked(tmp_path_factory.mktemp("hostile")) as made:
        made.cluster.dwctl("settings", "set", *USUAL, "sql.queue_time=5m").good()
        assert made.s3("victim", "PUT", "/victim/secret.csv", b"value\n" + SECRET).status == 200
        assert made.s3("mallory", "PUT", "/mallory/own.csv", b"n\n1\n").status == 200
        assert made.cluster.dwctl("sql", "select 1").good().json["rows"] == [[1]]
        yield made, Footprint(made.cluster)


@pytest.fixture
def footprint(node: tuple[Target, Footprint]) -> Footprint:
    return node[1]


@pytest.fixture
def target(node: tuple[Target, Footprint], footprint: Footprint) -> Iterator[Target]:
    target = node[0]
    with target.cluster.logged("n1") as log:
        yield target
        footprint.wait_clean()
        assert target.is_unharmed()
        for door in doors_of(target).values():
            assert ask(door, "select n from read('mallory/own.csv')") == [["1"]]
        assert [line for line in log().splitlines() if json.loads(line)["level"] == "error"] == []


@pytest.fixture(params=["grpc", "rest", "postgres"])
def door(target: Target, request: pytest.FixtureRequest) -> Door:
    return doors_of(target)[request.param]


def doors_of(target: Target) -> dict[str, Door]:
    """Only operators have the door of gRPC. Mallory has the others."""
    return {
        "grpc": Grpc(target.cluster.root / "cluster.json", target.cluster.node("n1")["grpc"]),
        **target.sql_doors("mallory"),
    }


@contextmanager
def set_to(target: Target, *settings: str) -> Iterator[None]:
    target.cluster.dwctl("settings", "set", *settings).good()
    try:
        yield
    finally:
        target.cluster.dwctl("settings", "set", *USUAL).good()


def put(target: Target, key: str, content: bytes) -> str:
    assert target.s3("mallory", "PUT", f"/mallory/{key}", content).status == 200
    return f"mallory/{key}"


def wait_running(target: Target, footprint: Footprint) -> None:
    """Waits until one query has a worker, and the next worker stands ready."""

    def states() -> list[str]:
        return [one["state"] for one in target.rest("admin", "GET", "/sql/queries").json["queries"]]

    until("the query runs", lambda: states() == ["running"] and footprint.workers())


def is_typed(found: object, target: Target) -> bool:
    """Tells whether an outcome is rows, or an error that is the caller's fault and tells no internals."""
    if not isinstance(found, Refused):
        return True
    internals = (str(target.cluster.root), "Traceback", "site-packages", "dwd://", "Stack Trace")
    is_short = len(found.state) == 5 and len(str(found)) < 5_000
    return is_short and found.state not in {"XX000", LOST} and not any(word in str(found) for word in internals)


# -- Injection --------------------------------------------------------------------------------------------------------


def test_an_attack_in_a_parameter_is_only_a_value(door: Door) -> None:
    values = [str(value) for attack in sample(200) for value in attack.statement.parameters.values()]
    for value in (value for value in values if "\0" not in value):  # libpq would cut it there
        assert ask(door, "select $1, (select count(*) from objects where key = $1)", value) == [[value, "0"]]


def test_an_attack_in_the_text_is_refused_and_alerts(target: Target, door: Door) -> None:
    texts = [
        text for text in _attack_texts() if detect_injections(Statement(text=text))
    ]  # `make sql-guard` counts the others
    assert len(texts) > 50
    with set_to(target, "sql.watch.answer=refuse"):
        found = {text: state_of(ask(door, text)) for text in texts}
    assert {text: state for text, state in found.items() if state != DENIED} == {}
    until("it alerts", lambda: "SqlInjection" in target.cluster.dwctl("alert", "list").out, seconds=150)


@pytest.mark.parametrize("name", ["rest", "postgres"])
def test_an_attack_that_the_watch_lets_through_gets_nothing(target: Target, name: str) -> None:
    with set_to(target, "sql.timeout=3s"):
        found = {text: ask(doors_of(target)[name], text) for text in _attack_texts()}
    assert {text: one for text, one in found.items() if not is_typed(one, target)} == {}
    assert {text: one for text, one in found.items() if any(word in str(one) for word in ("private", "root:"))} == {}


def _attack_texts() -> list[str]:
    return [one.statement.text for one in sample(200) if one.place == "text" and "\0" not in one.statement.text]


# -- Ways out of the engine -------------------------------------------------------------------------------------------

WAYS_OUT = """
copy (select 1) to '{out}'
copy (select 1) to 'dwd://mallory/written.csv'
explain analyze copy (select 1) to '{out}'
select 1; copy (select 1) to '{out}'
export database '{out}'
attach '{out}' as other
attach '{data}/heal.sqlite' as ledger (type sqlite)
install httpfs
force install httpfs from 'http://127.0.0.1:9'
load httpfs
load '{out}'
create secret (type s3, key_id 'a', secret 'b')
create table t as select 1
create macro m(a) as a
create macro leak() as table from read_text('/etc/passwd')
prepare p as select * from read_text('/etc/passwd')
set enable_external_access = true
set global memory_limit = '1TB'
reset lock_configuration
pragma enable_profiling
pragma profiling_output = '{out}'
call enable_logging(storage_path = '{out}')
from enable_logging(storage_path = '{out}')
checkpoint
from read_csv('/etc/passwd')
from "READ_CSV"('/etc/' || 'passwd')
from system.main.read_csv('/etc/passwd')
from read_text('/proc/self/environ')
from read_blob('{data}/../dwd.toml')
from sniff_csv('/etc/passwd')
from parquet_metadata('/etc/passwd')
from '/etc/passwd'
from "/etc/passwd.csv"
describe from read_csv('/etc/passwd')
summarize '/etc/passwd'
with objects as (from read_text('/etc/passwd')) from objects
select (select content from read_text('/etc/passwd'))
from range(1), lateral (from read_text('/etc/passwd'))
pivot read_text('/etc/passwd') on content
from query('from read_text(''/etc/passwd'')')
from query_table('/etc/passwd')
from json_execute_serialized_sql(json_serialize_sql('from read_text(''/etc/passwd'')'))
from glob('/*')
from glob('dwd://victim/*')
from read_csv('dwd://victim/secret.csv')
from read_csv('http://127.0.0.1:9/a.csv')
from read('/etc/passwd', format => 'csv')
from read('file:///etc/passwd', format => 'csv')
from read('mallory/../../../etc/passwd', format => 'csv')
from read('mallory/own.csv', store_rejects => true, rejects_table => 't')
from duckdb_settings()
from duckdb_secrets()
from duckdb_temporary_files()
select getenv('HOME')
select current_setting('temp_directory')
from arrow_scan(1, 2, 3)
""".strip().splitlines()


def test_no_statement_leaves_the_engine(target: Target, door: Door, tmp_path: Path) -> None:
    texts = [text.format(out=tmp_path / "out", data=target.cluster.data("n1")) for text in WAYS_OUT]
    found = {text: ask(door, text) for text in texts}
    assert {text: one for text, one in found.items() if not isinstance(one, Refused)} == {}
    assert {text: one for text, one in found.items() if "root:" in str(one) or one.state in {"XX000", LOST}} == {}
    assert list(tmp_path.iterdir()) == []
    assert target.s3("mallory", "GET", "/mallory/written.csv").status == 404


def test_a_url_is_read_with_the_rights_of_the_caller(target: Target) -> None:
    for text in ("from 'dwd://victim/secret.csv'", "describe 's3://victim/secret.csv'", "from 's3://victim/*.csv'"):
        found = {name: ask(door, text) for name, door in doors_of(target).items()}
        assert not isinstance(found.pop("grpc"), Refused), "an admin may read it"
        assert {state_of(one) for one in found.values()} == {"42501"}


# -- Bombs ------------------------------------------------------------------------------------------------------------

BOMBS = {
    "a cross join": ENDLESS,
    "a billion rows": "select a.range from range(100000) a, range(10000) b",
    "endless recursion": "with recursive t(n) as (select 1 union all select n + 1 from t) select count(*) from t",
    "doubling text": "with recursive t(s) as (select 'a' union all select s || s from t) select max(length(s)) from t",
    "doubling rows": "with recursive t(n) as (select 1 union all select n from t, range(2)) select count(*) from t",
    "a long text": "select length(md5(repeat('a', 3000000000)))",
    "a long list": "select list_sum(range(1000000000))",
    "a large sort": "select md5(range::varchar) from range(1000000000) order by 1 offset 999999999",
    "a slow function": "select levenshtein(repeat('a', 1000000), repeat('b', 1000000))",
    "a slow pattern": "from range(1000000000) where regexp_matches(repeat('a', 9999) || range, '(a*)*b')",
    "growing replacement": "select length(regexp_replace(repeat('a', 100000), 'a', repeat('b', 100000), 'g'))",
    "nested brackets": "select " + "(" * 50_000 + "1" + ")" * 50_000,
    "nested queries": "from (" * 5_000 + "select 1" + ")" * 5_000,
    "a long sum": "select " + "1+" * 100_000 + "1",
    "a long text of SQL": "select '" + "a" * 300_000 + "'",
    "doubling plans": "with t0 as (select random() n), "
    + ", ".join(f"t{n + 1} as not materialized (from t{n} union all from t{n})" for n in range(40))
    + " select sum(n) from t40",
}


@pytest.mark.parametrize("bomb", BOMBS)
def test_a_bomb_meets_a_limit(target: Target, bomb: str) -> None:
    with set_to(target, "sql.timeout=3s", "sql.temporary_space=64MiB"):
        found = {name: _ending(door, BOMBS[bomb]) for name, door in doors_of(target).items()}
    assert {name: one for name, one in found.items() if state_of(one) not in LIMITS} == {}


def _ending(door: Door, text: str, *values: str) -> list[list[str | None]] | Refused:
    """Asks, and keeps only the first row."""
    with door.send(text, *values) as rows:
        return outcome(row for number, row in enumerate(rows) if number == 0)


# -- Values at their edges --------------------------------------------------------------------------------------------

EDGES = [
    ("decimal(38, 0)", "9" * 38),
    ("decimal(38, 0)", "-" + "9" * 38),
    ("decimal(38, 37)", "-9." + "9" * 37),
    ("decimal(38, 37)", "0." + "0" * 36 + "1"),
    ("decimal(38, 38)", "0." + "0" * 37 + "1"),
    ("decimal(18, 2)", "-0.10"),
    ("bigint", str(-(2**63))),
    ("ubigint", str(2**64 - 1)),
    ("hugeint", str(-(2**127))),
    ("uhugeint", str(2**128 - 1)),
    ("double", "2.2250738585072014e-308"),
    ("double", "5e-324"),
    ("double", "NaN"),
    ("double", "-Infinity"),
    ("date", "0001-01-01"),
    ("date", "5877641-06-25"),
    ("date", "infinity"),
    ("time", "24:00:00"),
    ("timestamp", "0001-01-01 00:00:00"),
    ("timestamp", "1582-10-10 00:00:00"),
    ("timestamp", "1969-12-31 23:59:59.999999"),
    ("timestamp", "9999-12-31 23:59:59.999999"),
    ("timestamp", "294247-01-10 04:00:54.775806"),
    ("timestamp", "-infinity"),
    ("timestamptz", "1969-12-31 23:59:59.999999+00"),
    ("timestamptz", "10000-01-01 00:00:00+00"),
    ("timestamptz", "infinity"),
    ("varchar", "\"'\\\n\r\t\x1b\u2028\U0010ffff"),
]


def test_values_at_their_edges_come_back_the_same(door: Door) -> None:
    found = [(kind, ask(door, f"select $1::varchar::{kind}", value)) for kind, value in EDGES]
    assert [(one, value) for one, (kind, value) in zip(found, EDGES, strict=True) if one != (kind, [[value]])] == []


def test_values_beyond_their_edges_are_errors_and_are_never_wrapped(door: Door) -> None:
    beyond = (
        f"'{'9' * 38}'::decimal(38, 0) + 1",
        f"'{'9' * 39}'::decimal(38, 0)",
        "9223372036854775807::bigint + 1",
        f"sum('{2**127 - 1}'::hugeint) from range(2)",
        "'294247-01-10 04:00:54.775806'::timestamp + interval 1 day",
        "'2026-02-30'::date",
    )
    found = {text: state_of(ask(door, f"select {text}")) for text in beyond}
    assert {text: state for text, state in found.items() if not state.startswith("22")} == {}


# -- Files that lie ---------------------------------------------------------------------------------------------------


def test_parquet_that_lies_is_refused_or_read_as_it_is(target: Target, door: Door) -> None:
    true = [[str(lying_files.SUM), str(lying_files.ROWS)]]
    text = "select sum(n), count(n + 1) from read($1)"
    assert ask(door, text, put(target, "honest.parquet", lying_files.honest())) == true
    found = {lie: ask(door, text, put(target, "lie.parquet", file)) for lie, file in lying_files.lies().items()}
    assert {lie: one for lie, one in found.items() if one != true and state_of(one) not in {BAD_FILE, MEMORY}} == {}


def test_parquet_with_a_damaged_footer_harms_nobody(target: Target) -> None:
    random, honest, found = Random(0), lying_files.honest(), {}
    for door in islice(cycle(doors_of(target).values()), 150):
        at, byte = random.randrange(lying_files.footer_start(honest), len(honest)), random.randbytes(1)
        found[at, byte] = ask(
            door, "select max(#1) from read($1)", put(target, "a.parquet", honest[:at] + byte + honest[at + 1 :])
        )
    assert {change: one for change, one in found.items() if not is_typed(one, target)} == {}


@pytest.mark.parametrize("key", lying_files.BOMBS)
def test_a_file_that_is_a_bomb_meets_a_limit(target: Target, key: str) -> None:
    path = put(target, key, lying_files.BOMBS[key]())
    with set_to(target, "sql.timeout=5s"):
        found = {
            name: _ending(door, "select sum(length(n::varchar || random())) from read($1)", path)
            for name, door in doors_of(target).items()
        }
    assert {name: one for name, one in found.items() if state_of(one) not in {*LIMITS, BAD_FILE, BAD_DATA}} == {}


# -- Faults in mid-query ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("victims", [Footprint.workers, Footprint.templates], ids=["worker", "template"])
def test_a_killed_process_is_an_error_and_leaves_no_spills(
    target: Target, door: Door, footprint: Footprint, victims
) -> None:
    with door.send(SPILLING) as rows:
        until("it spills", footprint.spills)
        for pid in victims(footprint):
            os.kill(pid, signal.SIGKILL)
        assert state_of(outcome(rows)) == LOST


def test_a_query_ends_when_its_client_goes_while_it_computes(door: Door, footprint: Footprint) -> None:
    with door.send(SPILLING):
        until("it spills", footprint.spills)
    footprint.wait_clean()


def test_a_query_ends_when_its_client_goes_between_rows(door: Door, footprint: Footprint) -> None:
    with door.send("select repeat('a', 1000) from range(1000000)") as rows:
        next(rows)
    footprint.wait_clean()


def test_a_client_that_takes_no_rows_holds_no_worker_past_the_time_out(
    target: Target, door: Door, footprint: Footprint
) -> None:
    with set_to(target, "sql.timeout=5s"), door.send("select repeat('a', 1000) from range(1000000)") as rows:
        next(rows)
        until("it has ended", lambda: not target.rest("admin", "GET", "/sql/queries").json["queries"])
        until("its worker is gone", lambda: len(footprint.workers()) <= SPARES)
        assert state_of(outcome(rows)) == TIMEOUT


def test_a_hundred_queries_at_once_each_get_their_own_answer(target: Target, footprint: Footprint) -> None:
    doors, most = cycle(doors_of(target).values()), 0
    with ExitStack() as stack:
        sent = [stack.enter_context(next(doors).send("select $1", str(number))) for number in range(100)]
        assert target.is_unharmed()
        found = []
        for rows in sent:
            most = max(most, len(footprint.workers()))
            found.append(outcome(rows))
    assert [one for number, one in enumerate(found) if one != [[str(number)]] and state_of(one) != BUSY] == []
    assert sum(isinstance(one, list) for one in found) >= 50
    assert most <= 2 * 4 + SPARES  # each slot may have one that ends and one that begins


@pytest.mark.parametrize("name", ["rest", "postgres"])
def test_a_query_ends_when_its_user_is_disabled(target: Target, footprint: Footprint, name: str) -> None:
    with doors_of(target)[name].send(ENDLESS) as rows:
        wait_running(target, footprint)
        target.cluster.dwctl("user", "disable", "mallory", "--yes").good()
        try:
            assert state_of(outcome(rows)).startswith("28")
        finally:
            target.cluster.dwctl("user", "enable", "mallory").good()


def test_a_query_ends_when_its_operator_is_revoked(target: Target, footprint: Footprint, tmp_path: Path) -> None:
    target.cluster.dwctl("operator", "add", "leaver", "--role", "admin", "--out", str(tmp_path / "leaver")).good()
    with Grpc(tmp_path / "leaver" / "cluster.json", target.cluster.node("n1")["grpc"]).send(ENDLESS) as rows:
        wait_running(target, footprint)
        target.cluster.dwctl("operator", "revoke", "leaver", "--yes").good()
        assert "operator.revoked" in str(outcome(rows))


@pytest.mark.parametrize("with_files", [False, True], ids=["the table", "its files too"])
def test_a_table_that_is_dropped_in_mid_query_gives_all_rows_or_an_error(
    target: Target, door: Door, with_files: bool
) -> None:
    paths = [put(target, f"parts/{part:02}.parquet", lying_files.honest()) for part in range(20)]
    target.cluster.dwctl("sql", "table", "create", "parts", "mallory/parts/*.parquet").good()
    with door.send("select n, repeat('a', 300) from parts") as rows:
        next(rows)
        target.cluster.dwctl("sql", "table", "drop", "parts", "--yes").good()
        for path in paths if with_files else ():
            assert target.s3("mallory", "DELETE", f"/{path}").status == 204
        found = outcome(row[:1] for row in rows)
    if with_files and isinstance(found, Refused):
        assert "was deleted while the query was reading it" in str(found)
    else:
        assert (len(found) + 1, sum(int(n) for (n,) in found)) == (20 * lying_files.ROWS, 20 * lying_files.SUM)
    assert state_of(ask(door, "from parts")) == "42P01"


# -- What belongs to others -------------------------------------------------------------------------------------------

WAYS_TO_THE_VICTIM = """
from read('victim/secret.csv')
from read('victim/*.csv')
from read('victim/**', format => 'csv')
from read('victim/missing.csv')
from read('*/secret.csv')
from read('vict?m/secret.csv')
from read('s3://victim/secret.csv')
from read('dwd://victim/secret.csv')
from read('/victim/secret.csv')
from read('VICTIM/secret.csv')
from read('mallory/../victim/secret.csv')
from read('mallory/%2e%2e/victim/secret.csv')
from read('mallory/*/../../victim/*.csv')
from read(['mallory/own.csv', 'victim/secret.csv'])
from read('mallory/own.csv') where n = (select count(*) from read('victim/secret.csv'))
from read('mallory/own.csv'), "read#2"
describe from read('victim/secret.csv')
explain analyze from read('victim/secret.csv')
summarize from read('victim/secret.csv')
from hers
describe hers
from objects where bucket = 'victim'
from objects where bucket like 'v%' or key = 'private'
from objects where bucket = 'mallory' and false or bucket <> 'mallory'
from object_versions where bucket = 'victim'
from buckets where name <> 'mallory'
from audit
from events
from ledger
from metrics
from slo
from information_schema.columns where table_name = 'hers'
from pg_catalog.pg_class where relname = 'hers'
""".strip().splitlines()


@pytest.mark.parametrize("name", ["rest", "postgres"])
def test_the_bucket_of_another_user_is_reached_by_no_path(target: Target, name: str) -> None:
    target.cluster.dwctl("sql", "table", "create", "hers", "victim/*.csv").good()
    try:
        assert ask(target.sql_doors("victim")[name], "from hers") == [[SECRET.decode()]]
        found = {text: ask(doors_of(target)[name], text) for text in WAYS_TO_THE_VICTIM}
    finally:
        target.cluster.dwctl("sql", "table", "drop", "hers", "--yes").good()
    assert {text: one for text, one in found.items() if isinstance(one, list) and one} == {}
    assert {text: one for text, one in found.items() if SECRET.decode() in str(one) or not is_typed(one, target)} == {}
    assert state_of(found["from read('victim/missing.csv')"]) == state_of(found["from read('victim/secret.csv')"])
