"""A sample is spread, has its stated size, repeats from its seed, and reads little else."""

import os
from bisect import bisect_right
from collections import Counter
from types import SimpleNamespace

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.units import GIB, KIB, MIB
from dwd.features.backup.core.saved import SavedVersion, Scope, Span, VersionName
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.view import EVERYTHING
from dwd.features.backup.restore import sampler
from dwd.features.backup.restore.core.sample import CANARY_BUCKET, EXCESS, parse_sample
from dwd.features.backup.restore.core.spec import parse_spec
from dwd.meta.core.shard.replication.rows import Content
from tests.support.fakes.backup_data import new_writer, version


class ListView:
    """A backup in spans of 25 versions, which counts the versions that are read."""

    def __init__(self, buckets, versions_per_key=1):
        self.buckets, self.read = list(buckets), 0
        contents = {size: Content(size=size, etag="", modified=9) for sizes in buckets.values() for size in set(sizes)}
        self.all = [
            SavedVersion(name=VersionName(bucket=bucket, key=f"{key:06}", version=9 + age), content=contents[size])
            for bucket, sizes in sorted(buckets.items())
            for key, size in enumerate(sizes)
            for age in range(versions_per_key)
        ]
        self.manifest = SimpleNamespace(object_bytes=size_of(self.all))

    async def spans(self):
        for start in range(0, len(self.all), 25):
            page = self.all[start : start + 25]
            yield Span(first=page[0].name, versions=len(page), object_bytes=size_of(page))

    async def versions(self, scope=EVERYTHING, *, after=None):
        after = after or VersionName(bucket=scope.bucket, key=scope.prefix, version=0)
        for position in range(bisect_right(self.all, after, key=lambda one: one.name), len(self.all)):
            if not scope.covers((one := self.all[position]).name.bucket, one.name.key):
                return
            self.read += 1
            yield one

    def versions_of(self, bucket, key):
        return self.versions(Scope(bucket=bucket, prefix=key))

    async def sample(self, size, seed="1"):
        self.sampler = sampler.Sampler(self, parse_sample(size), seed)
        return [one async for one in self.sampler.versions(self.buckets)]


def size_of(versions):
    return sum(one.content.size for one in versions)


async def test_sample_is_spread_and_costs_about_what_it_restores(monkeypatch):
    monkeypatch.setattr(sampler, "SPREAD_BYTES", 0)
    view = ListView({"a": [KIB] * 3, "big": [4 * KIB] * 20_000, CANARY_BUCKET: [KIB] * 48, "empty": [], "z": [0]})
    chosen = await view.sample("5%")
    names = [one.name for one in chosen]
    assert names == sorted(set(names))
    buckets = Counter(name.bucket for name in names)
    assert (set(buckets), buckets[CANARY_BUCKET]) == ({"a", "big", CANARY_BUCKET, "z"}, 48)
    tenths = Counter(int(name.key) // 2_000 for name in names if name.bucket == "big")
    assert all(70 < tenths[tenth] < 130 for tenth in range(10))
    assert view.read < 2.5 * len(chosen)
    assert await view.sample("5%") == chosen
    assert len({one.name for one in await view.sample("5%", "2")} & set(names)) < len(names) / 4


@pytest.mark.slow
async def test_sample_of_a_repository_fetches_a_small_part_of_it(tmp_path, monkeypatch):
    monkeypatch.setattr(sampler, "SPREAD_BYTES", 0)
    (tmp_path / "vault").mkdir()
    writer = await new_writer(DirectoryTarget(tmp_path / "vault"), tmp_path / "scratch")
    draft = writer.draft("")
    await draft.add([version(f"{number:05}{'-' * 400}", os.urandom(KIB)) for number in range(8_000)])
    usual = {"policy": "all", "scope": EVERYTHING, "hold": 1, "positions": {1: 0}, "control": b"control"}
    view = await Reader(writer.repository).view(await writer.commit(await draft.save(), cut=10, **usual))
    fetched, get = [], DirectoryTarget.get

    async def count(*arguments):
        fetched.append(len(data := await get(*arguments)))
        return data

    monkeypatch.setattr(DirectoryTarget, "get", count)
    chosen = [one async for one in sampler.Sampler(view, parse_sample("5%"), "1").versions(["photos"])]
    assert 250 < len(chosen) <= 500
    assert {int(one.name.key[:5]) // 4_000 for one in chosen} == {0, 1}
    assert sum(fetched) < 6 * size_of(chosen)


async def test_every_key_has_a_chance_and_comes_with_all_its_versions():
    view, seen = ListView({"b": [KIB] * 60}, versions_per_key=3), set()
    for seed in range(60):
        keys = Counter(one.name.key for one in await view.sample("20%", str(seed)))
        assert set(keys.values()) == {3}
        seen |= keys.keys()
    assert len(seen) == 60


async def test_large_objects_neither_overfill_a_sample_nor_use_it_up():
    view = ListView({"huge": [200 * GIB], "mixed": [5 * GIB, *[10 * MIB] * 49] * 100})
    for seed in "12345":
        chosen = await view.sample("50GiB", seed)
        assert 15 * GIB < size_of(chosen) <= 50 * GIB * (1 + EXCESS)
        assert int(chosen[-1].name.key) > 4_500
        assert view.sampler.missed == ["huge"]


async def test_a_key_with_many_versions_does_not_overfill_a_sample():
    view = ListView({"history": [10 * GIB] * 10, "small": [KIB]}, versions_per_key=100)
    assert max([size_of(await view.sample("500GiB", str(seed))) for seed in range(8)]) <= 500 * GIB * (1 + EXCESS)


async def test_a_sample_is_refused_when_only_canaries_fit():
    with pytest.raises(InvalidArgument, match="no object fits"):
        await ListView({CANARY_BUCKET: [30] * 8, "machines": [100 * GIB] * 100}).sample("50GiB")


@pytest.mark.parametrize(
    "said",
    [
        *({"sample": size} for size in ("0%", "101%", "-1%", "5", "0GiB", "much", "nan%")),
        {"seed": "1"},
        {"sample": "1%", "seed": "a b"},
        {"sample": "1%", "drill": "false"},
        {"sample": "1%", "bucket": "b"},
        {"sample": "1%", "overwrite": "true"},
        {"sample": "1%", "versions": "latest"},
    ],
)
def test_unclear_sample_is_refused(said):
    with pytest.raises(InvalidArgument):
        parse_spec({"repo": "vault", "drill": "true", **said})
