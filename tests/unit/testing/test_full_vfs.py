"""The disk that is told to be full treats SQLite as a real one does."""

from contextlib import closing
from pathlib import Path

import apsw
import pytest

from dwd.testing.full_vfs import FullVfs

INSERT = "INSERT INTO t VALUES (randomblob(100000))"


def test_database_closes_without_error_and_keeps_its_log_when_the_disk_is_full(tmp_path: Path) -> None:
    full: list[bool] = []
    vfs = FullVfs(lambda: bool(full), "full-at-close")
    with closing(apsw.Connection(str(tmp_path / "db"), vfs="full-at-close")) as db:
        db.execute(f"PRAGMA journal_mode = WAL; CREATE TABLE t (x); {INSERT}").fetchall()
        full.append(True)
        with pytest.raises(apsw.FullError):
            db.execute(INSERT)
    assert (tmp_path / "db-wal").exists()
    with closing(apsw.Connection(str(tmp_path / "db"), vfs="full-at-close")) as db:
        assert db.execute("SELECT count(*) FROM t").fetchall() == [(1,)]
        full.clear()
    assert not (tmp_path / "db-wal").exists()
    vfs.unregister()
