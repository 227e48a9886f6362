"""Small objects are restored and read back in bulk, and no step reads a whole backup before it reports."""

import os

import pytest

from dwd.base.errors import StorageFailed, Unavailable
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.view import View
from dwd.features.backup.restore import planner, source, version_writer
from dwd.meta.jobs.leased import LeasedJob
from dwd.objects.at_rest import encryption_context
from dwd.runtime.concurrency import for_each_concurrent
from tests.support.features.backup import SEALED, keep_versions

BODIES = {f"k{number:02}": os.urandom(17_000 + number) for number in range(70)}


async def fill(site, bodies, **more):
    await for_each_concurrent(bodies, lambda key: site.put(key, bodies[key], **more), at_once=16)
    await site.back_up()


def record_calls(monkeypatch, owner, method):
    calls, real = [], getattr(owner, method)
    monkeypatch.setattr(owner, method, lambda *given, **more: calls.append((given, more)) or real(*given, **more))
    return calls


@pytest.mark.parametrize("versioned", [False, True])
async def test_small_blocks_share_requests_bundles_and_reads(site, fresh, monkeypatch, versioned):
    if versioned:
        await keep_versions(site)
    await fill(site, BODIES, **({"encryption": SEALED} if versioned else {}))
    gets = record_calls(monkeypatch, DirectoryTarget, "get")
    assert (await fresh.restore()).proven == len(BODIES)
    assert (fresh.shelf.writes, len(fresh.shelf.reads)) == (2, 2)
    assert sum(given[1].startswith("packs/") for given, _ in gets) < 20
    assert {key: await fresh.get(key) for key in BODIES} == BODIES
    assert await fresh.rows() == await site.rows()


async def test_damage_in_a_bundle_fails_the_proof_and_names_the_key(site, fresh):
    await fill(site, dict(list(BODIES.items())[:3]))
    async with fresh.halted_restore() as job:
        ((block, data),) = fresh.shelf.held.items()
        fresh.shelf.held[block] = data[:20_000] + bytes([data[20_000] ^ 1]) + data[20_001:]
    assert "photos/'k01' cannot be read" in (await fresh.node.ended(job)).error


async def test_wrong_inline_bytes_fail_the_proof(site, fresh, monkeypatch):
    def encrypt_wrongly(origin, row, item):
        data = b"wrong" if item.slot.key == "b" else item.saved.inline
        return item.content, origin.keys.bucket(row).inline.seal(
            data, context=encryption_context(row.name, item.slot.key)
        )

    await fill(site, dict.fromkeys("abc", b"saved"))
    monkeypatch.setattr(version_writer, "encrypt_for_cluster", encrypt_wrongly)
    assert "photos/'b' has data that differs" in (await fresh.node.ended(await fresh.start())).error


@pytest.mark.parametrize("size", [5, 17_000], ids=["inline", "bundled"])
async def test_clients_win_within_a_batch(site, fresh, size):
    await fill(site, dict.fromkeys("abcd", bytes(size)))
    async with fresh.halted_restore() as job:
        await fresh.put("b", b"client")
        await fresh.delete("c")
    assert (await fresh.proof(job)).spared == 2
    assert [await fresh.get(key) for key in "abcd"] == [bytes(size), b"client", None, bytes(size)]


@pytest.mark.parametrize("drill", ["false", "true"])
async def test_io_errors_of_the_target_delay_a_restore_and_fail_a_drill(site, fresh, monkeypatch, drill):
    await fill(site, {"k": bytes(17_000)})
    read, failures = View.read_blocks, [StorageFailed("storage.failed", "EIO while reading", file="packs/1")] * 2

    async def read_after_outage(view, blocks):
        if failures:
            raise failures.pop()
        return await read(view, blocks)

    monkeypatch.setattr(View, "read_blocks", read_after_outage)
    monkeypatch.setattr("dwd.meta.jobs.runner.JobRunner._compute_backoff", lambda *_: 0.0)
    row = await fresh.node.ended(await fresh.start(drill=drill))
    assert (row.error_code, await fresh.get("k")) == (
        ("storage.failed", None) if drill == "true" else ("", bytes(17_000))
    )


async def test_plan_for_new_buckets_takes_its_totals_from_the_manifest(site, fresh, monkeypatch):
    await fill(site, dict.fromkeys("abcdefgh", b"12345"))
    monkeypatch.setattr(source, "PLACEMENTS_MAX", 2)
    monkeypatch.setattr(planner, "SURVEY_VERSIONS", 2)
    plan = await fresh.plan()
    assert "only the first 2 versions" in plan
    assert "to be written: 8 (40 B)" in plan
    assert "only the first" not in await site.plan()


@pytest.mark.parametrize(("versions", "restored"), [("conflicts", 0), ("latest", 2)])
async def test_progress_is_saved_where_nothing_is_to_be_restored(site, fresh, monkeypatch, versions, restored):
    await keep_versions(site)
    for key in "bcde":
        await site.delete(key)
    for key in "aafff":
        await site.put(key, key.encode())
    await site.back_up()
    monkeypatch.setattr(source, "SCANNED_MAX", 2)
    monkeypatch.setattr(planner, "SURVEY_SECONDS", 0)
    assert "only the first" in await fresh.plan(versions=versions)

    report, interrupted = LeasedJob.report, set()

    async def report_and_fail(job, **more):
        await report(job, **more)
        if more.get("cursor") and (job.step, job.cursor) not in interrupted:
            interrupted.add((job.step, job.cursor))
            raise Unavailable("repository.unmounted", "the target is away")

    monkeypatch.setattr(LeasedJob, "report", report_and_fail)
    monkeypatch.setattr("dwd.meta.jobs.runner.JobRunner._compute_backoff", lambda *_: 0.0)
    scans = record_calls(monkeypatch, View, "iter_range")
    assert (await fresh.restore(versions=versions)).proven == restored
    assert {"c", "e"} <= {after.key for (*_, after, _last), _ in scans if after}
