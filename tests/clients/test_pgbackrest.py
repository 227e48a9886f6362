"""pgBackRest: PostgreSQL is backed up over TLS, lost, and restored up to the last row of its archived log."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clients.cluster import S3, program, run, until

USER = "postgres" if os.geteuid() == 0 else None
"""PostgreSQL refuses to run as root."""
MORE_ROWS = "insert into t select n, md5(random()::text) from generate_series(1, 300000) n"
DIGEST = "select count(*), md5(string_agg(word, '' order by word)) from t"


class Database:
    """PostgreSQL on a socket in `home`, whose backups go to the bucket."""

    def __init__(self, programs: Path, home: Path, s3: S3, bucket: str) -> None:
        self.programs, self.data = programs, home / "data"
        options = {
            "STANZA": "main",
            "PG1_PATH": self.data,
            **dict.fromkeys(("PG1_SOCKET_PATH", "LOCK_PATH", "LOG_PATH", "SPOOL_PATH"), home),
            "REPO1_TYPE": "s3",
            "REPO1_S3_ENDPOINT": os.environ["DWD_S3_TLS_ADDRESS"],
            "REPO1_STORAGE_CA_FILE": shutil.copy(os.environ["DWD_S3_TLS_CERTIFICATE"], home),
            "REPO1_S3_URI_STYLE": "path",
            "REPO1_S3_BUCKET": bucket,
            "REPO1_S3_REGION": s3.region,
            "REPO1_S3_KEY": s3.access_key,
            "REPO1_S3_KEY_SECRET": s3.secret_key,
        }
        self.environment = {f"PGBACKREST_{name}": str(value) for name, value in options.items()}
        self.environment |= {"PGDATA": str(self.data), "PGHOST": str(home), "PGDATABASE": "postgres"}

    def run(self, name: str, *words: str) -> str:
        return run(self.programs / name, *words, environment=self.environment, user=USER)

    def backrest(self, *words: str) -> str:
        return run(program("pgbackrest"), "--no-config", *words, environment=self.environment, user=USER)

    def sql(self, statement: str) -> str:
        return self.run("psql", "-Atc", statement).strip()

    def start(self) -> None:
        archive = "-c archive_mode=on -c archive_command='pgbackrest --no-config archive-push %p'"
        home = self.data.parent
        self.run("pg_ctl", "start", f"--log={home}/postgres.log", f"--options=-h '' -k {home} {archive}")

    def stop(self) -> None:
        if (self.data / "postmaster.pid").exists():
            self.run("pg_ctl", "stop", "--mode=immediate")


@pytest.fixture
def database(s3: S3, bucket: str) -> Iterator[Database]:
    program("pgbackrest")
    initdb = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None) or Path(program("initdb"))
    with tempfile.TemporaryDirectory(prefix="dwd-postgres-") as home:
        if USER:
            shutil.chown(home, USER)
        made = Database(initdb.parent, Path(home), s3, bucket)
        yield made
        made.stop()


def test_a_database_is_backed_up_verified_and_restored(database: Database) -> None:
    database.run("initdb", "--no-sync")
    database.start()
    database.backrest("stanza-create")
    database.sql("create table t (n int, word text)")
    for kind in ("full", "incr"):
        database.sql(MORE_ROWS)
        database.backrest("backup", f"--type={kind}", "--start-fast")
    database.sql(MORE_ROWS)
    wanted = database.sql(DIGEST)
    database.backrest("check")  # waits until the log is archived
    assert "status: ok" in database.backrest("verify", "--output=text", "--verbose")
    database.stop()
    shutil.rmtree(database.data)
    database.backrest("restore")
    database.start()
    until("the log is replayed", lambda: database.sql("select pg_is_in_recovery()") == "f")
    assert database.sql(DIGEST) == wanted
