"""Real clients at the PostgreSQL door of the shared cluster: psql, psycopg and PostgreSQL's JDBC driver."""

import datetime as dt
import shutil
import uuid
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path
from typing import Any

import psycopg
import pytest
from psycopg import errors

from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.sql import client, login

JDBC = Path("/usr/share/java/postgresql.jar")
ENDLESS = "select sum(hash(range)) from range(1000000000000)"


@pytest.mark.skipif(not shutil.which("psql"), reason="psql is not installed")
def test_psql_lists_and_describes(cluster: Cluster) -> None:
    commands = (r"\dt", r"\d objects", r"\l", r"\dn", "select 6 * 7")
    lines = client(cluster, "psql", "-XAt", *(f"--command={one}" for one in commands)).splitlines()
    assert {
        "public|objects|table|dwd",
        "size|bigint|||",
        "modified|timestamp with time zone|||",
        "public|dwd",
        "42",
    } <= set(lines)
    assert any(line.startswith("dwd|dwd|UTF8|") for line in lines)


@pytest.mark.parametrize(("mark", "binary"), [("%t", False), ("%b", True)])
def test_psycopg_gets_back_the_parameters_that_it_sends(cluster: Cluster, mark: str, *, binary: bool) -> None:
    moment = dt.datetime(2026, 1, 2, 3, 4, 5, 6, dt.UTC)
    values = (True, -(2**63), 0.1, Decimal("-12.340"), "it's", b"\0'", None, moment, moment.date(), moment.time())
    values += (dt.timedelta(days=-3, microseconds=1), uuid.uuid4(), [1, None])  # type: ignore[assignment]
    with psycopg.connect(**login(cluster)) as connection:
        text = f"select {', '.join([mark] * len(values))} where 'b,c' = any({mark})"
        assert connection.execute(text, (*values, ["a", "b,c"]), binary=binary, prepare=True).fetchall() == [values]


def test_psycopg_pipelines_cancels_and_goes_on_after_errors(cluster: Cluster) -> None:
    with psycopg.connect(**login(cluster)) as connection, ThreadPoolExecutor(1) as pool:
        with connection.pipeline():
            cursors = [connection.execute("select %s + 1", [number]) for number in (1, 2)]
        assert [cursor.fetchone() for cursor in cursors] == [(2,), (3,)]
        with pytest.raises(errors.UndefinedTable) as caught, connection.transaction():
            connection.execute("select * from objcts")
        assert (caught.value.diag.statement_position, caught.value.diag.message_hint) == ("15", "did you mean objects?")
        waiting = pool.submit(connection.execute, ENDLESS)
        until("the query is cancelled", lambda: connection.cancel() or waiting.done())  # type: ignore[func-returns-value]
        assert "client's request" in str(waiting.exception())
        connection.rollback()
        assert connection.execute("select current_user").fetchone() == ("admin",)


def test_operators_token_signs_in_and_its_session_ends_with_it(cluster: Cluster) -> None:
    word = cluster.dwctl("token", "create", "grafana", "--role", "auditor").good().json["secret"]
    token = word.rpartition("_")[0]

    def connect() -> psycopg.Connection[Any] | None:
        try:
            return psycopg.connect(**login(cluster, user=token, password=word), autocommit=True)
        except psycopg.OperationalError:
            return None

    def has_ended() -> bool:
        try:
            return connection.execute("-- ping") is None
        except psycopg.OperationalError:
            return True

    with until("n1 knows the token", connect) as connection:  # type: ignore[union-attr]
        signed = "select outcome from audit where action = 'postgres:SignIn' and who = %s and kind = 'sign-in'"
        assert until("the record", lambda: connection.execute(signed, [f"token/{token}"]).fetchall()) == [("ok",)]
        cluster.dwctl("token", "revoke", token, "--yes").good()
        until("the session has ended", has_ended)


@pytest.mark.campaign
@pytest.mark.skipif(not (shutil.which("javac") and JDBC.exists()), reason="needs a JDK and libpostgresql-jdbc-java")
def test_jdbc_browses_and_fetches(cluster: Cluster) -> None:
    assert client(cluster, "java", "-cp", JDBC, Path(__file__).with_name("Browse.java")).splitlines() == [
        "product PostgreSQL 15",
        "catalogs dwd",
        "schemas information_schema pg_catalog public",
        "tables objects",
        "columns size int8",
        "keys",
        "indexes",
        "types true",
        "prepared 8 1.50 2026-01-02T03:04:05Z [a, b] json",
        "fetched 25",
        "limited 3",
        "failed 42P01",
    ]
