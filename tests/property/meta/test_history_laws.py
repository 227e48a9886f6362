"""A scan and the history give the state at every stamp; a hold changes nothing else, and leaves nothing behind."""

import random  # noqa: TID251 - seeded, in a test
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Conflict
from dwd.base.ids import Stamp
from dwd.base.versions import Versioning
from dwd.meta.core.apply import Command
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard import commands
from dwd.meta.core.shard.changelog import holds
from dwd.meta.core.shard.changelog.commands import (
    GetHolds,
    HistoryPage,
    ReleaseHold,
    ScanVersions,
    SetHold,
    TrimHistory,
    VersionImage,
)
from dwd.meta.core.shard.commands import (
    DeleteVersion,
    DescribeObject,
    Expired,
    ExpireVersions,
    LockVersion,
    Moved,
    MoveVersions,
)
from dwd.meta.core.shard.queries import GetBlocks, ListVersions
from dwd.meta.core.versions import NEWEST, OLDEST
from tests.support.fakes.meta_group import Group, block, content_hash

KEYS = ("a", "p/1", "p/2", "p/é", "z")
ROOMY = 1 << 40
State = dict[tuple[str, int], VersionImage]


class Logged(Group):
    """A shard of the newest version that remembers its entries."""

    def __init__(self, directory: Path) -> None:
        self.log: list[Any] = []
        super().__init__(directory)
        for version in range(OLDEST + 1, NEWEST + 1):
            self.send(SetVersion(version=version))

    def entry(self, command: Command, **options: Any) -> Any:
        self.log.append(super().entry(command, **options))
        return self.log[-1]

    def finish(self, command: Command) -> None:
        while self.send(command).more:
            pass


def change(group: Group, rng: random.Random, versioning: Versioning) -> None:
    """Sends what one request would."""
    number = group.sequence + 1
    bucket: dict[str, Any] = {"bucket": "b", "bucket_epoch": 1}
    where = {**bucket, "key": rng.choice(KEYS)}
    new = {**where, "etag": "e", "versioning": versioning}
    upload = {**where, "upload": f"{number:032x}"}
    choices: list[list[Command]] = [
        [commands.PutObject(**new, size=4, inline=number.to_bytes(4))],
        [commands.PutObject(**new, size=100, blocks=(block(number),))],
        [
            commands.CreateUpload(**upload),
            commands.PutPart(**upload, number=1, size=100, etag="p", staged=number, blocks=(block(number),)),
            commands.CompleteUpload(**new | upload, parts=(commands.ChosenPart(number=1, etag="p"),)),
        ],
        [commands.DeleteObject(**where, versioning=versioning), commands.Drain(limit=100)],
    ]
    if rows := group.ask(ListVersions(bucket="b")).versions:
        row = rng.choice(rows)
        old: dict[str, Any] = {"key": row.key, "version": row.version}
        said = {**old, "seen": row.changed, "headers": b"%d" % number}
        source: dict[str, Any] = {"source_bucket": "b", "source_key": row.key, "source_etag": "e"}
        choices += [
            [commands.CopyInsideShard(**where, **source, versioning=versioning)],
            [DeleteVersion(**bucket, **old)],
            [DescribeObject(**bucket, **said)],
            [MoveVersions(**bucket, storage_class="COLD", versions=(Moved(**said),))],
            [ExpireVersions(**bucket, versioning=versioning, versions=(Expired(**old, seen=row.changed, newer=0),))],
            [LockVersion(**bucket, **old, hold=not row.lock.hold)] if versioning else [],
        ]
    for command in rng.choice(choices):
        group.outcome(command)


def scan(group: Group, prefix: str = "", limit: int = 1_000) -> Iterator[VersionImage]:
    query = ScanVersions(bucket="b", prefix=prefix, limit=limit)
    while (page := group.ask(query)).more:
        yield from page.images
        query = replace(query, after_key=page.images[-1].key, after_version=page.images[-1].version)
    yield from page.images


def replay(group: Group, state: State, query: HistoryPage) -> None:
    while (page := group.ask(query)).images:
        for image in page.images:
            state[image.key, image.version] = replace(image, stamp=Stamp(0))
            if image.content is None:
                del state[image.key, image.version]
            elif image.manifest:
                assert group.ask(GetBlocks(bucket="b", key="", manifest=image.manifest, offset=0, length=100)).blocks
        query = replace(query, after=page.images[-1].stamp, after_number=page.last_number)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.campaign) for seed in range(1, 6))])
def test_scan_and_history_give_every_state_and_leak_nothing(
    tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(holds, "TRIM_ROWS", 5)
    rng = random.Random(seed)
    with closing(Logged(tmp_path / "one")) as group, closing(Group(tmp_path / "batch")) as batch:
        for _ in range(10):
            change(group, rng, Versioning.OFF)
        group.send(SetHold(hold="small", bytes_max=5_000))
        group.send(SetHold(hold="part", bucket="b", prefix="p/", bytes_max=ROOMY))
        start = group.send(SetHold(hold="all", bytes_max=ROOMY)).stamp
        fuzzy: State = {}
        for image in scan(group, limit=1):
            fuzzy[image.key, image.version] = image
            change(group, rng, Versioning.OFF)
        states = {}
        for step in range(90):
            change(group, rng, Versioning(rng.choice((1, 2)) if step > 30 else 0))
            states[group.machine.position().stamp] = list(scan(group))
        listed = sorted((row.key, row.version) for row in group.ask(ListVersions(bucket="b")).versions)
        assert [(one.key, one.version) for one in scan(group, limit=2)] == listed
        assert list(scan(group, "p/", 1)) == [one for one in scan(group) if one.key.startswith("p/")]

        for hold, prefix in (("all", ""), ("part", "p/")):
            state, after = {name: one for name, one in fuzzy.items() if name[0].startswith(prefix)}, start
            for stamp, real in states.items():
                replay(group, state, HistoryPage(hold=hold, after=after, through=stamp, limit=1))
                assert [state[name] for name in sorted(state)] == [one for one in real if one.key.startswith(prefix)]
                after = stamp
                if rng.random() < 0.2:
                    group.finish(TrimHistory(hold=hold, through=stamp))
                    group.finish(commands.Drain(limit=100))
        for row in group.ask(GetHolds()).holds:
            assert row.broken == (row.hold == "small")
            assert group.sql("SELECT total(weight) FROM history WHERE hold = ?", row.hold) == [(row.bytes_held,)]
            with pytest.raises(Conflict, match="no longer has all"):
                group.ask(HistoryPage(hold=row.hold, after=start, through=max(states)))
        batch.machine.apply(group.log[1:])
        assert content_hash(batch.machine.live.path) == content_hash(group.machine.live.path)

        for key, version in listed:
            group.outcome(LockVersion(bucket="b", key=key, bucket_epoch=1, version=version, hold=False))
            group.send(DeleteVersion(bucket="b", key=key, bucket_epoch=1, version=version))
        for hold in ("all", "part", "small"):
            group.finish(ReleaseHold(hold=hold))
        group.finish(commands.Drain(limit=100))
        for table in ("holds", "history", "blocks", "inline_data", "manifests", "lists"):
            assert not group.sql(f"SELECT * FROM {table}"), table


def test_blocks_follow_their_class_when_a_hold_covers_them(tmp_path: Path) -> None:
    with closing(Logged(tmp_path)) as group:
        group.send(SetHold(hold="all", bytes_max=ROOMY))
        put = commands.PutObject(bucket="b", key="k", bucket_epoch=1, size=100, etag="e", blocks=(block(1),))
        moved = Moved(key="k", version=0, seen=group.send(put).index, headers=b"")
        group.send(MoveVersions(bucket="b", bucket_epoch=1, storage_class="COLD", versions=(moved,)))
        assert group.sql("SELECT class FROM block_classes") == [("COLD",)]


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
def test_page_of_a_scan_costs_the_same_when_the_bucket_grows(tmp_path: Path, versioning: Versioning) -> None:
    with closing(Logged(tmp_path)) as group:
        put = commands.PutObject(
            bucket="b", key="", bucket_epoch=1, size=1, etag="", inline=b"x", versioning=versioning
        )
        costs = []
        for numbers in (range(20), range(20, 200)):
            for number in numbers:
                group.send(replace(put, key=f"{number:03}"))
            costs.append(group.steps(lambda: group.ask(ScanVersions(bucket="b", limit=5))))
        assert costs[1] <= costs[0] * 1.5
