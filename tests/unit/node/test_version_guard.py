"""The marker follows the groups of a node, and a node ends when its cluster has gone beyond its binary."""

import json
from types import SimpleNamespace
from typing import Any

from dwd.base.errors import Corrupt, DwError, VersionRefused
from dwd.base.ids import CONTROL_GROUP, ClusterId, GroupId, NodeId
from dwd.base.releases import PREVIOUS_SERIES, SERIES, THIS_SERIES
from dwd.node.data_dir.data_marker import read_marker
from dwd.node.data_dir.paths import lock_data_dir
from dwd.node.data_dir.version_guard import VersionGuard
from dwd.runtime.config.paths import Paths
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import write_private

BEFORE, NOW = PREVIOUS_SERIES.version, THIS_SERIES.version
SHARD = GroupId(1)


class Bench:
    def __init__(self, paths: Paths) -> None:
        lock_data_dir(OsFiles(), paths, cluster=ClusterId("ab" * 16), node=NodeId(1)).release()
        self.paths = paths
        self.described = paths.identity / "identity.json"
        if not self.described.exists():
            write_private(self.described, b'{"format": 1}')
        self.versions = {CONTROL_GROUP: BEFORE, SHARD: BEFORE}
        self.failed: dict[GroupId, DwError] = {}
        self.ended: list[VersionRefused] = []
        host: Any = SimpleNamespace(
            groups=self.versions.keys,
            serves=lambda group: group not in self.failed,
            status=lambda group: SimpleNamespace(failed=self.failed.get(group)),
        )
        meta: Any = SimpleNamespace(version=self.versions.get)
        self.worker = VersionGuard(host=host, meta=meta, files=OsFiles(), paths=paths, on_outside=self.ended.append)

    async def marked(self, control: int, shard: int) -> int:
        self.versions.update({CONTROL_GROUP: control, SHARD: shard})
        await self.worker.work()
        return read_marker(OsFiles(), self.paths.data_marker).version


async def test_marker_rises_with_the_first_group_and_falls_with_the_last(paths: Paths) -> None:
    bench = Bench(paths)
    steps = ((BEFORE, BEFORE), (NOW, BEFORE), (NOW, NOW), (BEFORE, NOW), (BEFORE, BEFORE))
    assert [await bench.marked(*step) for step in steps] == [BEFORE, NOW, NOW, NOW, BEFORE]


async def test_identity_follows_the_active_version_although_the_data_is_lost(paths: Paths) -> None:
    bench = Bench(paths)
    await bench.marked(NOW, NOW)
    assert json.loads(bench.described.read_text())["format"] == f"2 (finalised at dwd {THIS_SERIES.name})"
    paths.data_marker.unlink()
    await Bench(paths).marked(SERIES[0].version, SERIES[0].version)
    assert json.loads(bench.described.read_text())["format"] == 1


async def test_marker_stays_when_new_replicas_climb(paths: Paths) -> None:
    bench = Bench(paths)
    await bench.marked(NOW, NOW)
    assert await bench.marked(3, 1) == NOW


async def test_node_ends_only_when_control_has_outrun_its_binary(paths: Paths) -> None:
    bench = Bench(paths)
    bench.failed[CONTROL_GROUP] = Corrupt("meta.database_damaged", "a replica that is seeded anew")
    await bench.worker.work()
    assert not bench.ended
    bench.failed[CONTROL_GROUP] = refusal = VersionRefused("meta.version_newer", "too new")
    await bench.worker.work()
    assert bench.ended == [refusal]
