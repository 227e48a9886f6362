"""Backups, the archive and prunes on an S3 server whose requests fail before, after or long before they take effect."""

import hashlib
import random  # noqa: TID251 - seeded, in a test

import pytest

from dwd.base.errors import DwError
from dwd.features.backup.context import dr_context
from dwd.features.backup.maintenance import kept_versions
from dwd.features.backup.maintenance.legal_holds import read_legal_hold, set_legal_hold
from tests.support.fakes.cloud import DENIED, FAULTS, LATE, _error
from tests.support.fakes.features import FakeContext


class Faults:
    """Fails single requests, and now and then many in a row. Late requests arrive among later ones."""

    def __init__(self, cloud, seed):
        self.cloud, self.rng, self.outage, self.count = cloud, random.Random(seed), 0, 0

    def __call__(self, *_):
        rng, late = self.rng, self.cloud.late
        if late and rng.random() < 0.02:
            late.pop(rng.randrange(len(late)))()
        self.outage = max(self.outage - 1, 8 * (rng.random() < 0.004))
        if not (self.outage or rng.random() < 0.08):
            return None
        self.count += 1
        return rng.choice(FAULTS)


def pause_faults_during(keep, cloud, monkeypatch, name):
    """The test's own reads of the repository are not part of the experiment."""
    method = getattr(keep, name)

    async def call():
        fault, cloud.fault = cloud.fault, lambda *_: None
        try:
            return await method()
        finally:
            cloud.fault = fault

    monkeypatch.setattr(keep, name, call)


async def repeat_until_accepted(act):
    for _ in range(50):
        try:
            return await act()
        except DwError as error:
            if not error.retryable:
                raise
    raise AssertionError("it never succeeded")


@pytest.mark.slow
@pytest.mark.parametrize("cloud", [True, False], indirect=True)
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 5))])
async def test_nothing_is_blocked_replaced_or_lost_when_any_request_may_fail(keep, cloud, monkeypatch, seed):
    pause_faults_during(keep, cloud, monkeypatch, "_noted")
    cloud.fault = faults = Faults(cloud, seed)
    for _ in range(3):
        await keep.back_up("a")
        await repeat_until_accepted(lambda: keep.ship("b"))
        await repeat_until_accepted(lambda: keep.done("backup.prune", repo="r"))
    last = await repeat_until_accepted(lambda: keep.ship("c"))
    cloud.fault = lambda *_: None
    cloud.deliver()
    assert faults.count > 20
    assert all(len(seen) == 1 for key, seen in cloud.contents.items() if key.startswith(("r/manifests", "r/config")))
    assert last in await keep.restorable()
    await keep.done("backup.verify", repo="r", depth="content")
    await keep.done("backup.prune", repo="r")
    assert not cloud.current("r/partial/lock-")


@pytest.mark.slow
async def test_prune_keeps_the_files_of_a_manifest_whose_writer_is_gone(keep, cloud):
    await keep.retain(last=5)
    await keep.back_up("a")
    await keep.put("b")
    cloud.fault = lambda kind, key: DENIED if kind == "PUT" and key.startswith("r/manifests/") else None
    assert (await keep.node.run("backup.run", policy="p")).error_code == "remote.denied"
    cloud.fault = lambda *_: None
    await keep.done("backup.prune", repo="r")
    await keep.back_up("c")
    assert len(await (await keep.reader()).manifests()) == 3
    await keep.done("backup.verify", repo="r", depth="content")


@pytest.mark.slow
async def test_packs_stay_protected_when_a_segment_may_still_arrive(keep, cloud):
    await keep.back_up("a")
    cloud.fault = lambda kind, key: LATE if kind == "PUT" and "/0000000000000000/" in key else None
    with pytest.raises(DwError):
        await keep.ship("b")
    cloud.fault = lambda *_: None
    await keep.done("backup.prune", repo="r")
    cloud.deliver()
    await keep.done("backup.verify", repo="r", depth="content")
    assert await keep.ship("c") in await keep.restorable()


@pytest.mark.slow
@pytest.mark.parametrize("cloud", [True], indirect=True)
async def test_backup_is_whole_when_its_manifest_arrives_after_a_prune(keep, cloud):
    await keep.retain(last=1)
    await keep.put("a")
    faults = iter([LATE])
    cloud.fault = lambda kind, key: next(faults, DENIED) if kind == "PUT" and key.startswith("r/manifests/") else None
    assert (await keep.node.run("backup.run", policy="p")).error_code == "remote.denied"
    cloud.fault, packs = lambda *_: None, cloud.current("r/packs/")
    await keep.done("backup.prune", repo="r")
    cloud.deliver()
    assert len(await (await keep.reader()).manifests()) == 1
    await keep.done("backup.verify", repo="r", depth="content")
    await keep.back_up("a")
    await keep.done("backup.prune", repo="r")
    assert not packs.keys() & cloud.current().keys()


def delay_next_deletion(cloud):
    faults = iter([LATE])
    cloud.fault = lambda kind, _: next(faults, None) if kind == "DELETE" else None


async def test_repaired_file_stays_when_deletions_arrive_late(keep, cloud):
    repository = (await keep.reader()).repository
    cloud.store("r/control/file", b"damaged")
    delay_next_deletion(cloud)
    await repository.store("control/file", b"intact")
    cloud.deliver()
    assert await repository.load("control/file") == b"intact"


@pytest.mark.slow
@pytest.mark.parametrize("releaser", ["this cluster", "release 1.3"])
async def test_legal_hold_stays_when_an_earlier_release_arrives_late(keep, cloud, releaser):
    await keep.retain(last=1)
    await keep.back_up("a")
    await keep.back_up("a")
    released = ["r/holds/0000000001"]
    if releaser == "this cluster":
        await set_legal_hold(keep.parts, "r", "b1", "first case")
        released = list(cloud.current("r/holds/"))
        await set_legal_hold(keep.parts, "r", "b1", None)
    await set_legal_hold(keep.parts, "r", "b1", "second case")
    for key in released:
        cloud.store(key, None)
    await keep.done("backup.prune", repo="r")
    reader = await keep.reader()
    assert await read_legal_hold(reader.repository, await reader.manifest("b1")) == "second case"


@pytest.mark.slow
async def test_legal_hold_of_release_1_3_is_protected_after_a_verification(keep, cloud):
    await keep.back_up("a")
    await (await keep.reader()).repository.store("holds/0000000001", b"case")
    await keep.done("backup.verify", repo="r")
    cloud.store("r/holds/0000000001", None)
    await keep.done("backup.prune", repo="r")
    assert "r/holds/0000000001" in cloud.current()


def leave_old_lock(cloud, path):
    cloud.store(f"r/partial/lock-{hashlib.sha256(path.encode()).hexdigest()[:32]}-{'0' * 16}", b"lock")
    cloud.unix_ms += 901_000


@pytest.mark.slow
async def test_backup_skips_the_number_that_release_1_3_left_locked(keep, cloud):
    await keep.back_up("a")
    leave_old_lock(cloud, "manifests/0000000002")
    last = await keep.back_up("b")
    assert [manifest.id for manifest in await (await keep.reader()).manifests()] == ["b1", "b3"]
    cloud.store("r/manifests/0000000002", b"arrives late")
    assert last in await keep.restorable()
    await keep.done("backup.verify", repo="r")
    await keep.done("backup.prune", repo="r")


@pytest.mark.slow
async def test_status_names_the_unlock_command_when_release_1_3_left_the_configuration_locked(keep, cloud):
    await keep.back_up("a")
    await keep.back_up("a")
    leave_old_lock(cloud, "config/0000000002")
    assert "dwctl backup repo unlock" in await keep.failed("backup.prune")
    assert "dwctl backup repo unlock" in (await keep.call("ShowRepository")).alarms[0]
    assert (await keep.call("UnlockRepository")).removed == 1
    await keep.done("backup.prune", repo="r")
    assert not (await keep.call("ShowRepository")).alarms


@pytest.mark.slow
async def test_prune_keeps_old_versions_and_operators_are_told(keep, cloud):
    context = FakeContext(components={dr_context: keep.parts})
    await keep.back_up("a")
    await keep.back_up("a")
    before = cloud.stored_bytes()
    await keep.done("backup.prune", repo="r")
    assert "r/manifests/0000000001" not in cloud.current()
    assert cloud.stored_bytes() > before
    (finding,) = await kept_versions.gather_findings(context)
    assert "keeps old versions" in finding.evidence
    assert "--lock-days" in finding.evidence
    assert (await keep.call("ShowRepository")).warnings == [finding.evidence]
    cloud.versioned = False
    assert not await kept_versions.gather_findings(context)


@pytest.mark.slow
async def test_backup_is_whole_when_the_target_was_full_at_its_manifest(keep, cloud, monkeypatch):
    act, stages = cloud._act, []

    def refuse_until_something_is_deleted(method, key, query, headers, body):
        if not stages and method == "PUT" and key.startswith("r/manifests/"):
            stages.append("full")
        if stages == ["full"] and method == "PUT":
            return _error(507, "QuotaExceeded")
        if stages == ["full"] and "delete" in query:
            stages.append("freed")
        return act(method, key, query, headers, body)

    await keep.retain(last=5)
    await keep.back_up("a")
    await keep.put("b")
    monkeypatch.setattr(cloud, "_act", refuse_until_something_is_deleted)
    assert not (await keep.node.run("backup.run", policy="p")).error
    assert stages == ["full", "freed"]
    assert not (await keep.node.run("backup.verify", repo="r", depth="content")).error


@pytest.mark.slow
async def test_backup_inherits_no_damage_when_deletions_of_a_verification_arrive_late(keep, cloud):
    await keep.retain(last=1)
    await keep.back_up("a")
    repository = (await keep.reader()).repository
    (pack,) = [file.path async for file in repository.target.files("packs/")]
    await repository.mark_unusable(pack)
    delay_next_deletion(cloud)
    await keep.done("backup.verify", repo="r", depth="content")
    cloud.fault = lambda *_: None
    cloud.store(f"r/{pack}", (await repository.target.get(pack))[:-16] + bytes(16))
    await keep.failed("backup.verify", depth="content")
    cloud.deliver()
    assert await keep.back_up("b") in await keep.restorable()


async def test_name_of_a_lost_file_is_not_used_again_when_a_prune_deletes_its_mark(keep):
    repository = (await keep.reader()).repository
    await repository.mark_unusable(f"pages/{'0' * 40}.run")
    await keep.done("backup.prune", repo="r")
    assert (await repository.list_unusable(), (await repository.reload()).generation) == (set(), 2)
