"""One key in the shards of three regions under `priority`, with every entry delivered alone and at any time."""

from collections.abc import Iterator
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest

from dwd.base.crdt.merkle import leaf_of
from dwd.base.crdt.register import merge
from dwd.base.ids import LogIndex, RegionId, Stamp
from dwd.base.regions import FederationConfig, Region
from dwd.base.replication import Replication, Strategy
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.commands import DeleteObject, PutObject
from dwd.meta.core.shard.replication import entries
from dwd.meta.core.shard.replication.commands import MergeRemote, ShareBucket
from dwd.meta.core.shard.replication.conflict_commands import CloseConflict, ConflictsPage, Keep
from dwd.meta.core.shard.replication.queries import GetParcel
from dwd.meta.core.shard.replication.rows import SharedEntry
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.regions.conflicts.strategies import plan_resolution
from tests.support.fakes.meta_group import Group
from tests.support.fakes.virtual_time import SeededRng
from tests.support.sampling import by_form

REGIONS = tuple(map(RegionId, (1, 2, 3)))
WAYS = list(permutations(REGIONS, 2))
STEPS, ROUNDS_MAX = 24, 10
PRIORITY = Replication(strategy=Strategy.PRIORITY)
_OF_KEY = f"SELECT {entries.COLUMNS} FROM entries WHERE bucket = 'b' AND leaf = ? AND key = ?"


@pytest.fixture
def shards(tmp_path: Path) -> Iterator[dict[RegionId, Group]]:
    made = {region: Group(tmp_path / str(region)) for region in REGIONS}
    for region, group in made.items():
        for version in range(OLDEST + 1, NEWEST + 1):
            group.send(SetVersion(version=version))
        group.send(ShareBucket(bucket="b", created=Stamp(1), identity=1, own=region, peers=()))
    yield made
    for group in made.values():
        group.close()


class Story:
    """Tells one seed's story on a key of its own. With odd seeds every region takes itself for the arbiter."""

    def __init__(self, shards: dict[RegionId, Group], seed: int) -> None:
        self._shards, self._rng, self._key = shards, SeededRng(seed), f"{seed}."
        self._where: dict[str, Any] = {"bucket": "b", "key": self._key, "bucket_epoch": 1, "versioning": Versioning.OFF}
        regions = tuple(Region(number=one, name=str(one), priority=self._rng.below(9)) for one in REGIONS)
        self._charter = FederationConfig(identity="", revision=1, regions=regions)
        self.removed = set[str]()
        self.changes: dict[Stamp, str] = {}
        """The etag of each change of a client; empty for a deletion."""
        for step in range(STEPS):
            (here, there), verb = WAYS[self._rng.below(len(WAYS))], self._rng.below(10)
            if verb < 3 or not step:
                self._change(here, "" if step and not verb else str(step))
            elif verb < 8:
                self._deliver(here, there, lossy=True)
            else:
                self._rule(here if seed % 2 else REGIONS[0])

    def held(self, region: RegionId) -> dict[int, SharedEntry]:
        key = self._key.encode()
        rows = self._shards[region].reader.run_in_transaction(
            lambda reader: list(reader.rows(_OF_KEY, (leaf_of(key), key))), index_min=LogIndex(0)
        )
        return {entry.slot.name: entry for entry in map(entries.decode_entry, rows)}

    def comes_to_rest(self) -> bool:
        moves = (sum(self._deliver(*way) for way in WAYS) + self._rule(REGIONS[0]) for _ in range(ROUNDS_MAX))
        return not all(moves)

    def _change(self, region: RegionId, etag: str) -> None:
        old = self.held(region).get(NULL_VERSION)
        if not etag and (old is None or old.register.deleted):
            return
        for group in self._shards.values():
            group.now_ms += 1
        put = PutObject(**self._where, size=1, etag=etag, inline=b"x")
        self._shards[region].send(put if etag else DeleteObject(**self._where))
        self.changes[self.held(region)[NULL_VERSION].register.dot] = etag
        if old is not None and old.etag:
            self.removed.add(old.etag)

    def _deliver(self, source: RegionId, target: RegionId, *, lossy: bool = False) -> bool:
        has = {name: entry.register for name, entry in self.held(target).items()}
        news = [one for name, one in self.held(source).items() if merge(has.get(name), one.register) != has.get(name)]
        for entry in (one for one in news if not lossy or self._rng.below(4)):
            parcel = self._shards[source].ask(GetParcel(bucket="b", slot=entry.slot)).parcel
            assert parcel is not None
            command = MergeRemote(
                **self._where,
                created=Stamp(1),
                slot=entry.slot.name,
                register=entry.register,
                source=source,
                vouched=entry.changed,
                content=parcel.content,
                inline=parcel.inline,
            )
            self._shards[target].send(command)
        return bool(news)

    def _rule(self, region: RegionId) -> bool:
        shard = self._shards[region]
        for one in shard.ask(ConflictsPage(bucket="b", prefix=self._key)).records:
            if (keep := plan_resolution(one, PRIORITY, self._charter, Versioning.OFF).keep) is Keep.LOSER:
                shard.send(
                    CloseConflict(
                        **self._where, dot=one.loser.dot, seen=one.current_stamp, keep=keep, who="", automatic=True
                    )
                )
                return True
        return False


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [range(30), pytest.param(range(30, 1_500), marks=pytest.mark.campaign)])
def test_rulings_end_lose_nothing_and_bring_nothing_back(shards: dict[RegionId, Group], seeds: range) -> None:
    for seed in by_form(short=seeds[:50], long=seeds):
        story = Story(shards, seed)
        assert story.comes_to_rest(), seed
        held, latest = story.held(REGIONS[0]), max(story.changes)
        current = held[NULL_VERSION]
        assert current.register.client_dot == latest, f"{seed}: a ruling beat a client"
        assert current.etag not in story.removed, f"{seed}: what a client removed is back"
        assert current.etag or not story.changes[latest], f"{seed}: the key is gone, although it was written last"
        kept = {"", *story.removed, *(entry.etag for entry in held.values())}
        assert kept.issuperset(story.changes.values()), f"{seed}: a write is lost"
