"""The tools behind `make full`: seeded objects are real, and the modelled disks are as slow as they say."""

import mmap
import os
import subprocess
import sys

import pytest

from perf.harness import hard_disks
from perf.harness.full_store import open_full_store

pytestmark = pytest.mark.campaign
MIB = 1 << 20


def test_seeded_objects_are_read_back_from_every_shard():
    with open_full_store(nodes=3, devices=2, shards=2) as store:
        store.seed({100: 200, 20_000: 200, 9 * MIB: 2})
        store.start()
        store.seed({20_000: 50})
        store.start()
        for size, count in store.counts.items():
            result = store.load("get", size, seconds=120, count=count)
            assert (len(result.latencies), result.errors) == (count, [])
        verified = store.dwctl("cluster", "verify")
        assert verified["fragments_found"] == verified["fragments_expected"] > 250


@pytest.mark.skipif(bool(hard_disks.explain_unsupported()), reason=hard_disks.explain_unsupported())
def test_model_charges_a_seek_for_each_scattered_read_but_not_for_a_stream(tmp_path):
    with hard_disks.mount_hard_disks([tmp_path / "disk"]) as (disk,):
        (disk.path / "file").write_bytes(bytes(64 * MIB))
        disk.drop_cache()
        file = os.open(disk.path / "file", os.O_RDONLY | os.O_DIRECT)
        try:
            costs = []
            for offsets in (range(60 * MIB, 0, -3 * MIB), range(0, 20 * 4096, 4096)):
                before = disk.read_work()
                for offset in offsets:
                    os.preadv(file, [mmap.mmap(-1, 4096)], offset)
                costs.append(disk.read_work() - before)
        finally:
            os.close(file)
    scattered, stream = costs
    assert scattered.seeks >= 20
    assert scattered.head_ms >= 20 * 8
    assert stream.seeks <= 2


def test_benchmark_is_skipped_with_the_reason_when_disks_cannot_be_modelled():
    command = [sys.executable, "-m", "perf.full.bench_hard_disks"]
    done = subprocess.run(command, env={**os.environ, "PATH": ""}, capture_output=True, text=True, check=True)
    assert done.stdout.startswith("skipped: modelled hard disks need")
