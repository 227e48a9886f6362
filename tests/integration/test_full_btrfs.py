"""A database's WAL index on a real btrfs that another program fills. Needs root and btrfs-progs."""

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
import apsw, contextlib, os, sys, time
from pathlib import Path
from dwd.meta.store import database
from dwd.runtime import failed_syncs, os_files, wal_index

wal_index.WATCH_SECONDS = 0.005
if sys.argv[1] == "late-snapshot-without-reserve":
    wal_index.RESERVE_BYTES = 0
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
time.sleep(0.3)
if sys.argv[1] == "snapshot":
    assert os.system("btrfs subvolume snapshot -r . snapshot") == 0
os.system("for size in 1M 64k 4k; do dd if=/dev/zero of=$size bs=$size 2>/dev/null; sync -f .; done")
if sys.argv[1].startswith("late-snapshot"):
    assert os.system("btrfs subvolume snapshot -r . snapshot") == 0
assert db.execute("SELECT a FROM t").get == 7
with contextlib.suppress(apsw.FullError):
    db.wal_checkpoint()
db.close()
time.sleep(0.3)
assert not any(link.resolve().is_relative_to(path.parent) for link in Path("/proc/self/fd").iterdir())
"""


def run_on_btrfs(tmp_path: Path, *program: str) -> None:
    command = ["unshare", "--mount", "sh", "-ec", MOUNT, "sh", *program]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    (tmp_path / "image").unlink()
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("history", ["new", "existing", "snapshot", "late-snapshot"])
def test_database_is_read_when_the_file_system_is_full(tmp_path: Path, history: str) -> None:
    run_on_btrfs(tmp_path, sys.executable, "-c", PROGRAM, history)


def test_other_bus_errors_still_end_the_process(tmp_path: Path) -> None:
    fault = "import mmap; os.truncate(f := os.open('/dev/shm', os.O_TMPFILE | os.O_RDWR), 1); "
    fault += "m = mmap.mmap(f, 1); os.truncate(f, 0); m[0]"
    run_on_btrfs(tmp_path, "sh", "-c", '"$0" -c "$1" new; [ "$(kill -l $?)" = BUS ]', sys.executable, PROGRAM + fault)


def test_process_explains_its_exit_and_loses_nothing_when_the_reserve_is_used_up(tmp_path: Path) -> None:
    check = "import apsw; assert apsw.Connection('state.db').execute('SELECT a FROM t').get == 7"
    script = """
    "$0" -c "$1" late-snapshot-without-reserve 2>&1 | grep "delete snapshots"
    rm 1M; btrfs subvolume delete -c snapshot; mount -o remount,commit=1 .; sync -f .; btrfs subvolume sync .; sync -f .
    "$0" -c "$2"
    """
    run_on_btrfs(tmp_path, "sh", "-ec", script, sys.executable, PROGRAM, check)
