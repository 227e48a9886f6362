"""Damages a repository with a history, verifies it, restores it into another cluster, and judges both reports.

DAMAGE_SEEDS selects the seeds, as in `17` or `0-199`. With `-s`, each prints its history, damage and counts.
"""

# ruff: noqa: T201 - a failure shows what was printed

import os
from dataclasses import replace
from pathlib import Path
from random import Random  # noqa: TID251 - the seed decides, and a failure prints it

import pytest

from dwd.base.ids import ClusterId, Stamp
from dwd.features.backup.catalogue.entries import verification_records
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.repository.writer import Writer
from dwd.meta.core.control.job_rows import JobState
from tests.damage.damage import damage_repository
from tests.damage.dependencies import Dependencies, Effects
from tests.damage.history import PART_BYTES, History, State, Version, read_files, read_state
from tests.damage.report import Report, run_restore
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.restore_site import Site, kinds_of
from tests.support.sampling import by_form

SLOW_SEEDS = (0, 1, 11, 108, 131)
"""The seeds that `make slow` runs. 108 deletes the newest manifest after a prune, and 131 the newest configuration."""


def list_seeds() -> list[object]:
    first, _, last = os.environ.get("DAMAGE_SEEDS", by_form(short="0-19", long="0-199")).partition("-")
    seeds = range(int(first), int(last or first) + 1)
    campaign = [pytest.param(seed, marks=pytest.mark.campaign) for seed in seeds]
    if "DAMAGE_SEEDS" in os.environ:
        return list(campaign)
    slow = [pytest.param(seed, marks=pytest.mark.slow) for seed in SLOW_SEEDS]
    return [*slow, *(param for seed, param in zip(seeds, campaign, strict=True) if seed not in SLOW_SEEDS)]


@pytest.fixture(autouse=True)
def _small_files(monkeypatch: pytest.MonkeyPatch) -> None:
    """Gives a few dozen objects several packs and pages, and shortens the waits for an archiver that is not running."""
    monkeypatch.setattr("dwd.features.backup.repository.blobs.PACK_BYTES", 100_000)
    monkeypatch.setitem(Writer.draft.__kwdefaults__, "page_bytes", 1_000)
    monkeypatch.setattr("dwd.meta.core.shard.uploads.PART_BYTES_MIN", PART_BYTES)
    monkeypatch.setattr("dwd.features.backup.capture.flush.WAIT_SECONDS", 0)
    monkeypatch.setattr("dwd.features.backup.maintenance.prune_job.WAIT_SECONDS", 0.02)
    monkeypatch.setattr(os, "fsync", lambda _: None)


@pytest.mark.parametrize("seed", list_seeds())
async def test_every_version_returns_right_or_is_listed(tmp_path: Path, seed: int) -> None:
    rng, directory = Random(seed), tmp_path / "vault"
    async with (
        dr_node(tmp_path / "old", kinds_of) as old,
        dr_node(tmp_path / "new", kinds_of, cluster=ClusterId("f" * 32)) as new,
    ):
        site, fresh = Site(old), Site(new)
        history = History(site, directory, rng)
        await history.build()
        await fresh.attach(site)
        key, before = (await open_named_repo(site.parts, "vault")).key, read_files(directory)
        damage = damage_repository(directory, history.former_files, rng)
        files = Dependencies(key, before, read_files(directory))
        manifest, stamp, arguments = files.manifests[-1], max(history.states), {}
        if rng.random() < 0.25:
            manifest = rng.choice(files.manifests)
            stamp, arguments = manifest.cut, {"backup": manifest.id}
        print(f"seed {seed}: {', '.join(history.steps)}", *damage, f"restore {arguments or 'latest'}", sep="\n  ")

        depth = ("catalogue", "content")[seed % 2]  # the default budget covers a repository of this size
        if rng.random() < 0.5:  # a verification repairs the index, so the restore must also work before it
            findings, report = await verify(site, depth), await run_restore(fresh, **arguments)
        else:
            report, findings = await run_restore(fresh, **arguments), await verify(site, depth)
        print(f"  verification: {findings}\n  restore: {report.message}")
        restored = await read_state(fresh)

    effects = files.find_effects(manifest, stamp)
    check_verification(findings, files, effects, history.states[stamp])
    if not report.finished:
        assert any(path in report.message for path in effects.lost_everything), "the restore stopped at the damage"
        return
    if report.recovered != stamp:
        check_earlier_point(report, files, effects, stamp)
        manifest, stamp = next(one for one in files.manifests if one.id == report.backup), report.recovered
        effects = files.find_effects(manifest, stamp)
    elif report.backup != manifest.id:  # an earlier backup and its archive reach the same state
        effects = files.find_effects(next(one for one in files.manifests if one.id == report.backup), stamp)
    check_restore(report, effects, history.states[stamp], restored)


async def verify(site: Site, depth: str) -> str:
    """Returns the findings of a verification, or "" if it succeeds."""
    row = await site.node.run("backup.verify", repo="vault", depth=depth)
    verdict = (await verification_records(site.parts, "vault").find(depth)).value
    return "" if row.state is JobState.DONE else "; ".join((verdict.summary, *verdict.findings))


def check_verification(findings: str, files: Dependencies, effects: Effects, expected: State) -> None:
    def is_named(path: str) -> bool:
        """A lost segment is named by the position at which it ends."""
        return (
            path.rpartition("/")[0] + "/" + Path(path).name[:16] if path.startswith("archive/") else path
        ) in findings

    needed = effects.needed.union(*(files.find_effects(one, one.cut).needed for one in files.manifests))
    assert findings or not needed, f"the verification passed although {needed} are damaged"
    assert files.damaged or not findings, "the verification failed although nothing is damaged"
    unopened = any(path.startswith("config/") and is_named(path) for path in files.damaged)
    for name in expected:
        causes = effects.find_causes(name)
        assert not causes or unopened or any(map(is_named, causes)), f"the verification named none of {causes}"


def check_earlier_point(report: Report, files: Dependencies, effects: Effects, wanted: Stamp) -> None:
    """An earlier state is right only if the later one is lost, and the restore says so or has no way to know."""
    segments = {path for path in effects.needed if path.startswith("archive/")}
    assert report.recovered < wanted
    assert effects.lost_everything or segments, "the restore went back in time for no reason"
    leaves_no_trace = files.are_deleted(effects.lost_everything | segments) and not files.has_later_trace(
        report.recovered
    )
    assert leaves_no_trace or not report.succeeded or "HAS LOST" in report.message, "it went back in time silently"


def is_stand_in(name: VersionName, version: Version, report: Report) -> bool:
    """Returns whether it is a delete marker that the restore has put right next to a missing version."""
    neighbors = {replace(name, version=name.version + step) for step in (-1, 1)}
    return version.data is None and not neighbors.isdisjoint(report.listed)


def check_older_versions_are_hidden(report: Report, expected: State, restored: State) -> None:
    def find_latest(state: State, name: VersionName) -> Version | None:
        versions = (row for other, row in state.items() if (other.bucket, other.key) == (name.bucket, name.key))
        return max(versions, key=lambda row: row.modified, default=None)

    for name in report.listed:
        if name in expected and expected[name] == find_latest(expected, name):
            current = find_latest(restored, name)
            assert current is None or current.data is None, f"an older version has taken the place of {name}"


def check_restore(report: Report, effects: Effects, expected: State, restored: State) -> None:
    def is_unnamed(name: VersionName) -> bool:
        return any((first or name) <= name <= (last or name) for first, last in report.unnamed)

    check_older_versions_are_hidden(report, expected, restored)
    restored = {name: row for name, row in restored.items() if name in expected or not is_stand_in(name, row, report)}
    wrong = {name for name in expected.keys() | restored.keys() if expected.get(name) != restored.get(name)}
    print(f"  {len(expected)} versions, {len(wrong)} not as they were, {len(report.listed)} listed")
    for name in sorted(wrong):
        assert effects.find_causes(name), f"{name} does not depend on the damage, but did not return right"
        is_absent_and_listed = name in report.listed and name not in restored
        assert is_absent_and_listed or is_unnamed(name), f"{name} is neither right nor listed"
    for name in report.listed:
        assert effects.find_causes(name) or name not in expected, f"{name} is listed, but does not depend on the damage"
        assert name not in restored, f"{name} is listed, but was restored"
    has_lost_names = effects.lost_ranges or any(path.startswith("archive/") for path in effects.needed)
    assert has_lost_names or not report.unnamed, "it reports unknown versions, but all names can be read"
    assert has_lost_names or set(report.listed) <= expected.keys(), "it lists versions that never existed"
    assert (report.restored, report.missing) == (len(restored), len(set(report.listed)))
    assert len(report.listed) == report.missing
    assert report.unnamed or report.restored + report.missing == len(expected)
    assert not (report.succeeded and (wrong or report.listed or report.unnamed)), "it succeeded with a loss"
