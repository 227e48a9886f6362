"""Applies the Raft logs of kept stores again, and hashes every state that each group passes through.

    python tests/compat/replay.py ARCHIVE ...

`tests.compat.keep` runs this file with the code of a release, so it imports nothing from the tests.
"""

import hashlib
import json
import shutil
import sys
import tarfile
import tempfile
from contextlib import closing
from pathlib import Path

from dwd.base.ids import ClusterId
from dwd.meta.store.databases import get_group_directory
from dwd.meta.store.machine import SqliteMachine
from dwd.raft.log.bounds import SEGMENT_BYTES
from dwd.raft.log.startup import open_log
from dwd.raft.ports import RecoveredLog
from dwd.runtime.clock import SystemRng
from dwd.runtime.os_files import OsFiles


def replay_store(archive: Path) -> dict[str, str]:
    """Returns one line for each replica in the archive: the range of its replayed entries, and their hash."""
    with tempfile.TemporaryDirectory() as scratch:
        _unpack_metadata(archive, Path(scratch))
        replayed = {}
        for data in sorted(Path(scratch).glob("*/data")):
            cluster = ClusterId(json.loads((data / "node.json").read_text())["cluster_id"])
            opened = open_log(OsFiles(), data / "log", SystemRng(), SEGMENT_BYTES)
            opened.appender.close()
            for group, log in sorted(opened.logs.items()):
                directory = get_group_directory(data / "groups", group)
                replayed[f"{data.parent.name} group {group}"] = _replay_group(directory, cluster, log)
        return replayed


def _unpack_metadata(archive: Path, root: Path) -> None:
    """Leaves out SQLite's own logs, so that each database is at its last checkpoint."""
    with tarfile.open(archive) as kept:
        kept.extraction_filter = tarfile.tar_filter
        for member in kept:
            is_metadata = Path(member.name).parts[2:3] in {("log",), ("groups",), ("node.json",)}
            if is_metadata and not member.name.endswith(("-wal", "-shm")):
                kept.extract(member, root)


def _replay_group(directory: Path, cluster: ClusterId, log: RecoveredLog) -> str:
    """Begins with an empty database, or with the last checkpoint if the log has lost its first entries."""
    if log.compacted.index == 0:
        shutil.rmtree(directory)
    states = hashlib.sha256()
    with closing(SqliteMachine(directory, cluster=cluster, group=log.group, files=OsFiles())) as machine:
        start = machine.position().index
        for entry in log.entries:
            if entry.index > start:
                machine.apply([entry])
                with machine.borrow_connection("reading the state hash") as (connection, _):
                    states.update(connection.execute("SELECT digest FROM state_hash").get)
        return f"after {start} to {machine.position().index}: {states.hexdigest()[:32]}"


if __name__ == "__main__":
    archives = [Path(name) for name in sys.argv[1:]]
    json.dump({f"{path.parent.name}/{path.name}": replay_store(path) for path in archives}, sys.stdout, indent=1)
