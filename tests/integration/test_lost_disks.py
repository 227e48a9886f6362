"""More disks are destroyed than the profiles survive: dwd names exactly the lost versions, and restores just those.

`DISK_SEEDS=0-19` selects the seeds. Each disk is a small file system of its own, because `what-if` knows which
directories share a disk.
"""

import json
import os
from contextlib import ExitStack
from random import Random  # noqa: TID251 - the seed decides, and names the test

import pytest

from tests.support.daemons.disk_store import DiskStore
from tests.support.daemons.harness import until

pytestmark = [pytest.mark.campaign, pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount disks")]

FIRST, _, LAST = os.environ.get("DISK_SEEDS", "0-3").partition("-")
PROFILES = ("replica-2", "rs-2-1", "rs-3-1")
"""Each survives the loss of one disk."""


@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_lists_before_and_after_a_loss_are_the_failing_reads(tmp_path, seed):
    rng = Random(seed)
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=rng.randint(4, 6), with_processes=seed % 4 == 3)
        store.fill("plain", rng.choice(PROFILES), rng, is_versioned=False)
        store.fill("history", rng.choice(PROFILES), rng, is_versioned=True)
        store.back_up()
        latest = store.list_latest()
        assert store.list_damaged() == set()

        def draw_loss():
            disks = rng.sample(store.disks, 2)
            options = [word for disk in disks for word in ("--device", store.find_device(disk))]
            return (listed := store.list_damaged(*options)) and (disks, listed)

        disks, before = until("two disks share a block", draw_loss)
        store.destroy_disks(disks)
        if rng.random() < 0.5:
            store.replace_failed_disks()
        ran = store.node.dwctl("heal", "damaged").exits(0, 1)
        lines = [json.loads(line) for line in ran.out.splitlines()]
        after = {(line["bucket"], line["key"], line["version"]) for line in lines}
        assert before == after == store.find_failing_reads()
        assert {line["state"] for line in lines} == {"lost"}
        assert len(lines) == len(after) < len(store.written)
        summary = json.loads(ran.err)["summary"]
        assert (summary["checked"], summary["lost"], summary["unavailable"]) == (len(store.written), len(after), 0)

        store.replace_failed_disks()
        (listed := tmp_path / "damaged.jsonl").write_text(ran.out)
        proof = store.node.dwctl("restore", "vault", "--only", str(listed), "--yes").good().json["restore"]["proof"]
        assert proof["repaired"] == proof["proven"] == len(after)
        assert store.find_failing_reads() == store.list_damaged() == set()
        assert store.list_latest() == latest
        print(f"seed {seed}: {summary}")  # noqa: T201
