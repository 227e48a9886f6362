"""Real PostgreSQL clients with their defaults against one node. `make campaign` installs them."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from tests.support.daemons.harness import ANY_MACHINE_SQL, Cluster, until
from tests.support.daemons.sql import client, login
from tests.support.s3.second_servers import PROGRAMS

CLIENTS = Path(__file__).parents[1] / "clients"
SALES = "id,item,price,day\n1,tea,1.5,2026-01-01\n2,jam,2.25,2026-01-02\n3,,4.0,2026-01-03\n"

pytestmark = pytest.mark.campaign


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(SALES)
    cluster = Cluster(folder / "cluster", 1)
    cluster.options = ("--sql",)
    try:
        cluster.up().dwctl("settings", "set", *ANY_MACHINE_SQL, "--yes").good()
        cluster.dwctl("bucket", "create", "shop").good()
        cluster.dwctl("object", "put", "shop", "sales.csv", str(folder / "sales.csv")).good()
        cluster.dwctl("sql", "table", "create", "sales", "shop/*.csv").good()
        yield cluster
    finally:
        cluster.down()


@pytest.mark.skipif(not (PROGRAMS / "pgcli").exists(), reason="the clients are not installed; `make campaign` does it")
@pytest.mark.parametrize("file", sorted((CLIENTS / "postgres").glob("test_*.py")), ids=lambda file: file.stem[5:])
def test_client_works_with_its_defaults(shop: Cluster, file: Path) -> None:
    options = ("-q", "-rs", "--tb=short", "-c", CLIENTS / "pytest.ini")
    output = client(shop, PROGRAMS.absolute() / "python", "-m", "pytest", *options, file, seconds=600)
    if "SKIPPED" in output:
        pytest.skip(output.partition("SKIPPED")[2])


@pytest.mark.skipif(not shutil.which("psql"), reason="psql is not installed")
def test_psql_copies_to_files_and_fetches_in_pieces(shop: Cluster, tmp_path: Path) -> None:
    commands = (
        rf"\copy sales to '{tmp_path}/csv' csv header",
        rf"\copy sales (id, item) to '{tmp_path}/text'",
        rf"\copy (select 'a') to '{tmp_path}/binary' with (format binary)",
        r"\set FETCH_COUNT 2",
        "select id from sales",
    )
    output = client(shop, "psql", "-XAt", *(f"--command={one}" for one in commands))
    assert output.splitlines() == ["COPY 3", "COPY 3", "COPY 1", "1", "2", "3"]
    assert (tmp_path / "csv").read_text() == SALES.replace("4.0", "4")
    assert (tmp_path / "text").read_text() == "1\ttea\n2\tjam\n3\t\\N\n"
    assert (tmp_path / "binary").read_bytes() == b"PGCOPY\n\xff\r\n\0" + bytes(8) + b"\0\1\0\0\0\1a\xff\xff"


@pytest.mark.parametrize("binary", [False, True])
def test_psycopg_reads_named_cursors(shop: Cluster, *, binary: bool) -> None:
    with psycopg.connect(**login(shop)) as connection, connection.cursor("A b", binary=binary, withhold=True) as cursor:
        assert cursor.execute("select * from range(%s)", [50_000]).fetchmany(2) == [(0,), (1,)]
        connection.commit()
        assert connection.execute("select name from pg_cursors").fetchall() == [("A b",)]
        cursor.scroll(49_998, "absolute")
        assert list(cursor) == [(49_998,), (49_999,)]


def test_each_statement_of_a_text_is_checked_and_recorded(shop: Cluster) -> None:
    text = f"select 1 marked_a, '{'x' * 5000}'; copy (select 1 as marked_b; drop table t) to stdout; select 3 marked_c"
    with psycopg.connect(**login(shop), autocommit=True) as connection:
        with pytest.raises(psycopg.errors.SyntaxError, match="multiple statements"):
            connection.execute(text.encode())
        with pytest.raises(psycopg.errors.InsufficientPrivilege, match="injection"):
            connection.execute("select 1 from sales where item = 'x'; set dwd.purpose = care; --'")

    def recorded() -> set[str]:
        return set(re.findall("marked_.", str(shop.dwctl("sql", "select target from audit").good().json)))

    until("both queries that began are recorded", lambda: recorded() == {"marked_a", "marked_b"})
