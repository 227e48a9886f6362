"""Writes through gateway workers while the shard processes are killed, frozen and asked to stop."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest

from dwd.runtime.resources import read_kernel_file
from tests.support.daemons.clients import Anywhere
from tests.support.daemons.harness import Cluster, until

pytestmark = [pytest.mark.integration, pytest.mark.slow]
WRITERS = 6


def find_applying_process(daemon: int, *, other_than: int = 0) -> int:
    for pid in map(int, read_kernel_file(Path(f"/proc/{daemon}/task/{daemon}/children")).split()):
        is_shard_process = pid != other_than and "shard_processes" in read_kernel_file(Path(f"/proc/{pid}/cmdline"))
        if is_shard_process and "state.db-shm" in read_kernel_file(Path(f"/proc/{pid}/maps")):
            return pid
    return 0


def test_each_write_takes_effect_once_while_processes_are_replaced(tmp_path: Path) -> None:
    cluster, done = Cluster(tmp_path, 1), Event()
    cluster.env |= {"DWD_GATEWAY_WORKERS": "1", "DWD_GATEWAY_WORKER_SILENCE_SECONDS": "600"}

    def write(writer: int) -> list[str]:
        keys: list[str] = []
        while not done.is_set():
            keys.append(f"{writer}/{len(keys)}")
            s3.put_object(Bucket="bkt", Key=keys[-1], Body=b"x", IfNoneMatch="*")  # a repeat would be refused
        return keys

    try:
        s3 = Anywhere(cluster.up()).call(lambda client: client)
        s3.create_bucket(Bucket="bkt")
        daemon = cluster.document["nodes"][0]["pid"]
        with ThreadPoolExecutor(WRITERS) as pool:
            writes = pool.map(write, range(WRITERS))
            try:
                pid = until("a process applies entries", lambda: find_applying_process(daemon))
                for fault in (signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM):
                    os.kill(pid, fault)
                    pid = until("it is replaced", lambda old=pid: find_applying_process(daemon, other_than=old))
            finally:
                done.set()
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket="bkt")
        assert {row["Key"] for page in pages for row in page["Contents"]} == {key for keys in writes for key in keys}
    finally:
        cluster.down()


def test_states_that_a_shard_process_thins_are_reported(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 1)
    cluster.env |= {"DWD_GATEWAY_WORKERS": "1"}
    try:
        s3 = Anywhere(cluster.up()).call(lambda client: client)
        s3.create_bucket(Bucket="bkt")
        daemon = cluster.document["nodes"][0]["pid"]
        with ThreadPoolExecutor(WRITERS) as pool:

            def write(keys: list[str]) -> bool:
                return all(pool.map(lambda key: s3.put_object(Bucket="bkt", Key=key, Body=b"x"), keys))

            def write_new_keys() -> int:
                write([os.urandom(8).hex() for _ in range(200)])
                return find_applying_process(daemon)

            until("a process applies entries", write_new_keys)
            write(["status"] * 100)
        until("it is reported", lambda: "bucket.trash_thinned" in cluster.dwctl("events").good().out)
    finally:
        cluster.down()
