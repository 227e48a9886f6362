"""What other nodes find missing reaches a restore's counts and its list exactly once, also after a resume."""

import hashlib
import shutil
from dataclasses import replace

import pytest

from dwd.features.backup.catalogue.entries import repos
from dwd.features.backup.catalogue.lookup import require_repo
from dwd.features.backup.restore.history import read_restore_record
from dwd.features.backup.restore.planner import OBJECTS, PROVE
from dwd.features.backup.restore.slice_job import DelegatedJob
from dwd.objects.restores_port import OBJECT_LOST
from tests.support.fakes.missing_list import read_missing
from tests.support.fakes.waiting import until
from tests.support.features.spread_restores import Batches, fail_periodically, open_spread_site, stop_at

pytestmark = pytest.mark.slow

BODIES = {f"k{n:02}": hashlib.shake_128(bytes([n])).digest((1_000, 30_000)[n % 2]) for n in range(40)}
LOST = list(BODIES)[::3]


@pytest.fixture
async def new(tmp_path, site, monkeypatch):
    """The packs of every third object are deleted. The directory `good` has a whole copy."""
    vault = tmp_path / "vault"
    for key in LOST:
        await site.put(key, BODIES[key])
    await site.back_up()
    packs = list(vault.glob("packs/*"))
    for key in BODIES.keys() - LOST:
        await site.put(key, BODIES[key])
    await site.back_up()
    shutil.copytree(vault, tmp_path / "good")
    for pack in packs:
        pack.unlink()
    async with open_spread_site(tmp_path / "new", site, monkeypatch) as made:
        yield made


@pytest.fixture
def batches(monkeypatch):
    return Batches(monkeypatch)


async def check_loss(new):
    job = await new.start()
    assert (await new.node.ended(job)).error_code == "restore.incomplete"
    proof, entries = (await read_restore_record(new.parts, job)).proof, await read_missing(new, job)
    assert [entry.key for entry in entries] == LOST
    assert (proof.proven, proof.missing, proof.spared, proof.kept) == (len(BODIES) - len(LOST), len(LOST), 0, 0)
    assert {key: await new.try_get(key) for key in BODIES} == BODIES | dict.fromkeys(LOST, OBJECT_LOST)


async def test_other_nodes_report_what_they_find_missing(new, batches):
    async def wait_for_the_others(job, batch):
        if not isinstance(job, DelegatedJob):
            await until(lambda: all(new.peers.finished[node, job.step_name] for node in new.peers.servers))

    batches.before = wait_for_the_others
    await check_loss(new)
    assert len(batches.list_keys(OBJECTS)) == len(batches.list_keys(PROVE)) == len(BODIES)


@pytest.mark.parametrize("period", [4, 5, 7])
async def test_missing_version_counts_once_when_nodes_and_the_runner_fail(new, batches, period):
    failures = fail_periodically(new, batches, period)
    await check_loss(new)
    assert len(failures) > 3


@pytest.mark.parametrize("how", ["fail", "cancel"])
async def test_second_attempt_counts_what_the_first_found_missing(new, batches, how):
    await stop_at(new, batches, "k30", how)
    await check_loss(new)


async def test_second_attempt_takes_from_a_new_copy_what_the_first_found_missing(new, batches, tmp_path):
    await stop_at(new, batches, "k30", "cancel")
    vault = await require_repo(new.parts, "vault")
    copy = replace(vault.value, location=str(tmp_path / "good"), added_unix_ms=vault.value.added_unix_ms + 1)
    await repos(new.parts).put("copy", copy, secret=repos(new.parts).decrypt_secret(vault))
    assert (await new.restore()).proven == len(BODIES)
    assert {key: await new.get(key) for key in BODIES} == BODIES
