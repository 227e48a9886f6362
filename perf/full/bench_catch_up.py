"""A node returns to eight shards of 500 MiB whose logs were compacted, while a client writes.

The shards' databases are padded on the two nodes that stay, so every page crosses the network. The aims: all snapshots
arrive, and the leaders copy each database about once.
"""

import argparse
import json
import os
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import apsw
from botocore.exceptions import BotoCoreError, ClientError

from dwctl.dev.layout import DevFolder
from dwd.base.ids import GroupId
from dwd.meta.store.databases import get_group_directory
from dwd.meta.store.generations import Generations
from dwd.runtime.os_files import OsFiles
from perf.harness.aim_table import show_table
from perf.harness.aims import MIB, judged
from perf.harness.full_store import BUCKET, FullStore, open_full_store

STAYING, RETURNING = ("n1", "n2"), "n3"
COPIES_A_SHARD_MAX = 1.5
LOOK_SECONDS = 0.1
WRITE_SECONDS = 0.1
COMPACTION_ROUNDS_MAX = 30


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    installed: int
    copies: int
    copies_at_once: int
    """The most copies that one leader had on its disk."""
    seconds: float
    writes: int


def pad(folder: DevFolder, node: str, shard: int, mib: int) -> None:
    """Enlarges a stopped replica with a table that the state hash skips, because its name starts with `sqlite_`."""
    path = Generations(get_group_directory(folder.data(node) / "groups", GroupId(shard)), OsFiles()).live()
    with closing(apsw.Connection(str(path))) as database:
        database.execute("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA writable_schema = ON").fetchall()
        database.execute("CREATE TABLE sqlite_padding (content BLOB)")
        with database:
            database.executemany("INSERT INTO sqlite_padding VALUES (?)", [(os.urandom(MIB),)] * mib)
        database.execute("PRAGMA journal_mode = WAL").fetchall()


def leave_behind(store: FullStore, shards: range, mib: int) -> None:
    """Pads the shards, and compacts their logs beyond what the stopped node has."""
    last = {group["group"]: group["last_index"] for group in store.dwctl("cluster", "status")["groups"]}
    store.stop()
    for node in STAYING:
        for shard in shards:
            pad(DevFolder(root=store.folder), node, shard, mib)
    with ThreadPoolExecutor() as pool:  # neither is ready without the other
        list(pool.map(lambda node: store.dev("start", node), STAYING))
    for shard in shards:
        for _ in range(COMPACTION_ROUNDS_MAX):  # the entry of each new leader puts the stopped node behind
            nodes = store.dwctl("raft", "compact", str(shard), check=False).get("nodes", ())
            if sum(node["first_index"] > last[shard] + 1 for node in nodes) == len(STAYING):
                break
        else:
            sys.exit(f"the log of shard {shard} was not compacted")


@contextmanager
def write_meanwhile(store: FullStore) -> Iterator[list[str]]:
    """Writes small objects until the block ends, and yields the keys of those that succeeded."""
    client, written, over = store.cluster.client(), list[str](), threading.Event()

    def write() -> None:
        while not over.wait(WRITE_SECONDS):
            with suppress(BotoCoreError, ClientError):
                client.put_object(Bucket=BUCKET, Key=(key := os.urandom(8).hex()), Body=b"x" * 100)
                written.append(key)

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield written
        finally:
            over.set()
        writing.result()


def list_installed(log: Path) -> set[int]:
    lines = log.read_text(errors="replace").split("\n")[:-1]
    return {json.loads(line)["group"] for line in lines if '"snapshot installed"' in line}


def measure(tree: Path | None, shards: range, mib: int, seconds_max: float) -> Result:
    with open_full_store(nodes=3, shards=len(shards), profile="replica-3", tree=tree, environment={}) as store:
        folder = DevFolder(root=store.folder)
        leave_behind(store, shards, mib)
        folder.log(RETURNING).write_text("")
        copies, at_once, installed = set[str](), 0, set[int]()
        with write_meanwhile(store) as written, ThreadPoolExecutor(1) as pool:
            began, starting = time.monotonic(), pool.submit(store.dev, "start", RETURNING, check=False)
            while len(installed) < len(shards) and time.monotonic() < began + seconds_max:
                time.sleep(LOOK_SECONDS)
                for node in STAYING:
                    present = {path.stem for path in folder.data(node).glob("snapshots/copy-*")}
                    copies, at_once = copies | present, max(at_once, len(present))
                installed = list_installed(folder.log(RETURNING)).intersection(shards)
            seconds = time.monotonic() - began
            starting.result()
    return Result(
        installed=len(installed), copies=len(copies), copies_at_once=at_once, seconds=seconds, writes=len(written)
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--shards", type=int, default=8)
    parser.add_argument("--mib", type=int, default=500, help="the size of each shard; the disk needs 28 times as much")
    parser.add_argument("--seconds", type=float, default=150.0, help="how long the node gets to catch up")
    parser.add_argument("--tree", type=Path, help="measure the code of this checkout")
    options = parser.parse_args()
    result = measure(options.tree, range(1, options.shards + 1), options.mib, options.seconds)
    row = (
        judged(result.installed, least=options.shards, digits=0),
        judged(result.copies / options.shards, most=COPIES_A_SHARD_MAX),
        str(result.copies_at_once),
        f"{result.seconds:.0f}",
        str(result.writes),
    )
    heads = ("snapshots installed", "copies a shard", "a leader's copies at once", "seconds", "PUTs meanwhile")
    sys.exit(show_table(f"A node returns to {options.shards} shards of {options.mib} MiB", heads, [row]))


if __name__ == "__main__":
    main()
