"""A database's WAL index on a real btrfs that another program fills. Needs root and btrfs-progs."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.integration,
    pytest.mark.campaign,
    pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("mkfs.btrfs"), reason="needs root and btrfs-progs"),
]
MOUNT = 'truncate -s 300M image; mkfs.btrfs -q image; mkdir disk; mount -o loop image disk; cd disk; exec "$@"'
PROGRAM = """
import apsw, contextlib, os, sys
from pathlib import Path
from dwd.meta.store import database
from dwd.runtime import failed_syncs, os_files, wal_index

wal_index.WATCH_SECONDS = 0.005
path = Path("state.db").absolute()
if sys.argv[1] == "existing":
    old = apsw.Connection(str(path))
    old.execute("PRAGMA journal_mode = WAL; CREATE TABLE old (a)").fetchall()
    failed_syncs.skip_closing_checkpoint(old)
    old.close()
    assert os.path.getsize("state.db-shm")
failed_syncs.reload_wal(os_files.OsFiles(), path)
db = database.connect(path, vfs="", create=True)
db.execute("CREATE TABLE t (a); INSERT INTO t VALUES (7)")
if sys.argv[1] == "snapshot":
    assert os.system("btrfs subvolume snapshot -r . snapshot") == 0
os.system("for size in 1M 64k 4k; do dd if=/dev/zero of=$size bs=$size 2>/dev/null; sync -f .; done")
assert db.execute("SELECT a FROM t").get == 7
with contextlib.suppress(apsw.FullError):
    db.wal_checkpoint()
"""


@pytest.mark.parametrize("history", ["new", "existing", "snapshot"])
def test_database_is_read_when_the_file_system_is_full(tmp_path: Path, history: str) -> None:
    command = ["unshare", "--mount", "sh", "-ec", MOUNT, "sh", sys.executable, "-c", PROGRAM, history]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    (tmp_path / "image").unlink()
    assert result.returncode == 0, result.stderr
