"""The PostgreSQL port gives the answers of a real PostgreSQL, or an error. `pytest -s` shows the count."""

import os
import shutil
import subprocess
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import duckdb
import psycopg
import pytest

from tests.sql_corpus.postgres_answers import (
    TABLE,
    Answer,
    Case,
    Verdict,
    cases,
    table_as_parquet,
    verdict,
)
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import ANY_MACHINE_SQL, COMMAND_SECONDS, Cluster
from tests.support.daemons.sql import login
from tests.support.sampling import by_form

PROGRAMS = Path("/usr/lib/postgresql/15/bin")
CONNECTIONS = 2
USER = "postgres" if os.geteuid() == 0 else None
"""PostgreSQL refuses to run as root."""

pytestmark = [
    pytest.mark.campaign,
    pytest.mark.skipif(not (PROGRAMS / "initdb").exists(), reason="Debian's postgresql-15 is not installed"),
]


@contextmanager
def real_postgres() -> Iterator[psycopg.Connection]:
    """Starts PostgreSQL with the table t. It listens only on a socket in its own folder."""
    with tempfile.TemporaryDirectory() as home:

        def run(program: str, *words: str) -> None:
            command = [str(PROGRAMS / program), f"--pgdata={home}/data", *words]
            subprocess.run(command, user=USER, cwd=home, check=True, capture_output=True, timeout=COMMAND_SECONDS)

        if USER:
            shutil.chown(home, USER)
        run("initdb", "--no-sync", "--locale=C.UTF-8", "--username=postgres")
        run("pg_ctl", "start", f"--log={home}/log", f"--options=-h '' -k {home} -c TimeZone=UTC -c jit=off")
        try:
            with psycopg.connect(host=home, user="postgres", dbname="postgres", autocommit=True) as connection:
                connection.execute(TABLE)
                yield connection
        finally:
            run("pg_ctl", "stop", "--mode=immediate")


def ask(connection: psycopg.Connection, case: Case) -> Answer | str:
    try:
        cursor = psycopg.RawCursor(connection).execute(case.text.encode(), case.values or None)
    except psycopg.Error as error:
        if (error.sqlstate or "")[:2] not in {"0A", "21", "22", "42", "54"}:  # the error is not about the query
            raise
        return str(error)
    result, columns = cursor.pgresult, cursor.description
    assert result is not None
    assert columns is not None
    cells = ([result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples))
    rows = [[None if cell is None else cell.decode() for cell in row] for row in cells]
    return Answer([one.name for one in columns], [one.type_code for one in columns], rows)


@pytest.fixture
def cluster(make_cluster: Callable[..., Cluster]) -> Cluster:
    cluster = make_cluster(1, options=("--sql",))
    cluster.dwctl("settings", "set", *ANY_MACHINE_SQL, "--yes").good()
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    s3.create_bucket(Bucket="lake")
    s3.put_object(Bucket="lake", Key="t.parquet", Body=table_as_parquet())
    cluster.dwctl("sql", "table", "create", "t", "lake/t.parquet").good()
    return cluster


def compare(cluster: Cluster, postgres: psycopg.Connection, questions: list[Case]) -> None:
    def ask_port(share: list[Case]) -> list[tuple[Case, Answer | str]]:
        with psycopg.connect(**login(cluster), autocommit=True) as port:
            return [(case, ask(port, case)) for case in share]

    counts, unexpected, errors = Counter[Verdict](), [], 0
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        for answers in pool.map(ask_port, (questions[start::CONNECTIONS] for start in range(CONNECTIONS))):
            for case, got in answers:
                right = ask(postgres, case)
                outcome = verdict(right, got)
                counts[outcome] += 1
                if outcome is Verdict.DIFFERENT or (outcome is Verdict.REFUSED) != case.refused:
                    unexpected.append(f"{outcome}: {case.text} {case.values}\n  PostgreSQL: {right}\n  dwd: {got}")
                errors += isinstance(right, str)
    summary = ", ".join(f"{counts[outcome]} {outcome}" for outcome in Verdict)
    print(f"\n{counts.total()} cases: {summary}; PostgreSQL refuses {errors}")  # noqa: T201 - the campaign's result
    assert not unexpected, "\n".join(unexpected)


def load_table(postgres: psycopg.Connection, parquet: Path, scratch: Path) -> None:
    table = duckdb.read_parquet(str(parquet))
    table.write_csv(str(scratch), header=False)
    columns = ", ".join(f"{name} {kind}" for name, kind in zip(table.columns, table.types, strict=True))
    postgres.execute(f"CREATE UNLOGGED TABLE {parquet.stem} ({columns})".encode())
    with postgres.cursor().copy(f"COPY {parquet.stem} FROM STDIN (FORMAT csv)".encode()) as copy:
        copy.write(scratch.read_bytes())
    for name in table.columns:
        if name.endswith("key"):  # for the correlated subqueries of TPC-H
            postgres.execute(f"CREATE INDEX ON {parquet.stem} ({name})".encode())


def test_port_gives_the_answer_of_postgresql_or_an_error(cluster: Cluster) -> None:
    with real_postgres() as postgres:
        compare(cluster, postgres, cases()[:: by_form(short=11, long=1)])


@pytest.mark.skipif("TPC_DIR" not in os.environ, reason="TPC_DIR is not set; see tests/sql_corpus/tpc.py")
@pytest.mark.parametrize(("suite", "count"), [("tpch", 22), ("tpcds", 99)])
def test_tpc_queries_have_the_answers_of_postgresql(cluster: Cluster, tmp_path: Path, suite: str, count: int) -> None:
    folder = Path(os.environ["TPC_DIR"], suite)
    queries = [Case(path.read_text(), [], refused=False) for path in sorted(folder.glob("q*.sql"))]
    assert len(queries) == count
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    with real_postgres() as postgres:
        for path in folder.glob("*.parquet"):
            load_table(postgres, path, tmp_path / "table.csv")
            s3.put_object(Bucket="lake", Key=path.name, Body=path.read_bytes())
            cluster.dwctl("sql", "table", "create", path.stem, f"lake/{path.name}").good()
        postgres.execute("ANALYZE")
        compare(cluster, postgres, queries)
