"""The PostgreSQL port gives the answers of a real PostgreSQL, or an error. `pytest -s` shows the count."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest

from tests.integration.clients import client_at
from tests.integration.harness import ANY_MACHINE_SQL, COMMAND_SECONDS, Cluster
from tests.integration.test_sql_postgres import login
from tests.sql_corpus.postgres_answers import (
    TABLE,
    Answer,
    Case,
    Verdict,
    cases,
    quotient_cases,
    table_as_parquet,
    verdict,
)

PROGRAMS = Path("/usr/lib/postgresql/15/bin")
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
        run("pg_ctl", "start", f"--log={home}/log", f"--options=-h '' -k {home} -c TimeZone=UTC")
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


@pytest.mark.parametrize("cancelled", [False, True])
def test_quotient_at_a_tie_gives_the_answer_of_postgresql_or_an_error(cluster: Cluster, cancelled: bool) -> None:
    formulas = quotient_cases(600, cancelled=cancelled)
    with real_postgres() as postgres, psycopg.connect(**login(cluster), autocommit=True) as port:
        verdicts = {case.text: verdict(ask(postgres, case), ask(port, case)) for case in formulas}
    counts = Counter(verdicts.values())
    print(f"\n{counts}")  # noqa: T201 - the count is the result of the campaign
    assert [text for text, found in verdicts.items() if found is Verdict.DIFFERENT] == []
    assert counts[Verdict.REFUSED] < counts.total() / 5


def test_port_gives_the_answer_of_postgresql_or_an_error(cluster: Cluster) -> None:
    counts, unexpected = Counter[Verdict](), []
    with real_postgres() as postgres, psycopg.connect(**login(cluster), autocommit=True) as port:
        for case in cases():
            right, got = ask(postgres, case), ask(port, case)
            found = verdict(right, got)
            counts[found] += 1
            if found is Verdict.DIFFERENT or (found is Verdict.REFUSED) != case.refused:
                unexpected.append(f"{found}: {case.text} {case.values}\n  PostgreSQL: {right}\n  dwd: {got}")
    summary = ", ".join(f"{counts[one]} {one}" for one in Verdict)
    print(f"\n{counts.total()} cases: {summary}")  # noqa: T201 - the count is the result of the campaign
    assert not unexpected, "\n".join(unexpected)
