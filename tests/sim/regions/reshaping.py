"""Splits and merges the shards of a simulated region under its clients, and says what must hold of their rows.

A resharding takes no time here, for `tests.sim.shards` tries its protocol. But a trim takes long, so that every kind of
request meets shards that still have their sibling's rows.
"""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from dwd.base.errors import Busy, InvariantViolation, OutcomeUnknown, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, JobId
from dwd.cluster.sharding.claims import ClaimsWorker
from dwd.meta.core.control.commands import BeginResharding, EndResharding, PublishResharding
from dwd.meta.core.shard import extents
from dwd.meta.core.shard.drain import iter_parts
from dwd.meta.core.shard.resharding.commands import CloseShard, TrimShard
from tests.sim.regions.clients import pick
from tests.sim.regions.site import NODE, Site
from tests.support.fakes.virtual_time import SeededRng

Findings = Iterator[tuple[str, str]]
SHARDS_MAX = 4
ROUNDS_MAX = 20
_HOLDERS = ("versions", "objects WHERE (bucket, key) NOT IN (SELECT bucket, key FROM versions)", "displaced", "drafts")
_COUNTED = (
    "id, 1 FROM inline_data",
    "manifest, refs FROM manifests",
    "coalesce(name, block), refs FROM blocks",
    "name, refs FROM members",
    "name, refs FROM foreign_names",
)
_SUMS = {
    "blocks": "SELECT (SELECT count(*) FROM blocks) - value FROM counters WHERE name = 'blocks'",
    "gc": "SELECT (SELECT count(*) FROM gc) - value FROM counters WHERE name = 'gc'",
    "holdings": "SELECT (SELECT count(*) FROM blocks) - coalesce(sum(blocks), 0) FROM bucket_blocks",
    "layouts": "SELECT (SELECT count(*) FROM blocks) + count(*) - (SELECT total(blocks) FROM layout_use) FROM gc",
}


@contextmanager
def reshaped(sites: Sequence[Site], seed: int) -> Iterator[None]:
    """Splits, trims and merges the shards of these sites meanwhile, for half of all seeds."""
    task = asyncio.get_running_loop().create_task(_Reshaper(sites, seed).run()) if is_reshaped(seed) else None
    yield
    if task is not None and not task.cancel():
        task.result()


def is_reshaped(seed: int) -> bool:
    return seed % 4 >= 2


class _Reshaper:
    """Has random numbers of its own, so that the other faults of a seed stay what they are."""

    def __init__(self, sites: Sequence[Site], seed: int) -> None:
        self._sites, self._rng = sites, SeededRng(seed)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0, 0.3 / len(self._sites)))
            if not (site := pick(self._rng, self._sites)).up:
                continue
            if trimming := _trimming(site):
                site.apply(pick(self._rng, trimming), TrimShard(limit=1 + self._rng.below(12)))
            elif not self._rng.below(4):
                try:
                    self._reshape(site)
                except InvariantViolation as error:
                    site.report.fail("no-crash", str(error))
                    return
            else:
                site.spawn(_end_claims(site))

    def _reshape(self, site: Site) -> None:
        groups = list(site.shards)
        if len(groups) > 1 + self._rng.below(SHARDS_MAX - 1):
            at = self._rng.below(len(groups) - 1)
            reshard(site, (groups[at], groups[at + 1]))
        elif keys := site.rows("SELECT bucket, key FROM objects", group=(group := pick(self._rng, groups))):
            bucket, key = pick(self._rng, keys)
            key = key.partition(b".")[0]  # a loser stays open where a cut lies between its key and its suffix
            cut = bucket.encode() + b"\0" + pick(self._rng, [key, key, key + b"~", b""])
            if site.shards[group] < cut < (site.meta.view.topology().shard_map.find_key_range(group) or (b"", b""))[1]:
                reshard(site, (group,), cut)


def reshard(site: Site, parents: tuple[GroupId, ...], cut: bytes = b"") -> None:
    """Does all of a split or a merge but the trim."""
    site.apply(CONTROL_GROUP, BeginResharding(job=JobId(1), parents=parents, cut=cut, voters=(NODE,)))
    (resharding,) = site.meta.view.topology().shard_map.reshardings
    for parent in parents:
        site.apply(parent, CloseShard(resharding=resharding.id))
    site.found(resharding)
    site.apply(CONTROL_GROUP, PublishResharding(resharding=resharding.id))
    site.apply(CONTROL_GROUP, EndResharding(resharding=resharding.id))


def trim(site: Site) -> None:
    """Trims all shards to the end."""
    while trimming := _trimming(site):
        site.apply(trimming[0], TrimShard(limit=1_000))


async def references(site: Site) -> list[tuple[str, str]]:
    """Once shards are trimmed and drained, exactly those bytes are kept that something names, in any shard."""
    for _ in range(ROUNDS_MAX):
        if site.rows("SELECT 1 FROM foreign_names WHERE refs = 0"):
            await _end_claims(site)
    return list(_findings(site))


def _findings(site: Site) -> Findings:
    for group in site.shards:
        yield from (("references", f"{what} in shard {group} of {site.name}") for what in _miscounted(site, group))
    for name, bucket, key in site.rows("SELECT name, bucket, key FROM foreign_names"):
        if not site.rows("SELECT 1 FROM claims WHERE name = ?", name, group=_owner(site, bucket, key)):
            yield "references", f"{name!r} is foreign to a shard of {site.name}, and its owner has no claim"
    for (name,) in set(site.rows("SELECT name FROM claims")) - set(site.rows("SELECT name FROM foreign_names")):
        yield "references", f"{name!r} is claimed in {site.name} for nobody"


def _miscounted(site: Site, group: GroupId) -> Iterator[str]:
    def rows(statement: str, *bindings: Any) -> list[tuple[Any, ...]]:
        return site.rows(statement, *bindings, group=group)

    named: Counter[Any] = Counter(
        name for (name,) in rows("SELECT name FROM claims UNION ALL SELECT bundle FROM bundles")
    )
    for holders in (*_HOLDERS, "trash"):
        for inline, blocks, manifest in rows(f"SELECT inline_id, blocks, manifest FROM {holders}"):
            named.update(filter(None, (inline, manifest, *extents.decode_block_ids(blocks or b""))))
    for (parts,) in rows("SELECT parts FROM manifests"):
        for _, target, _ in iter_parts(parts):
            for (blocks,) in rows("SELECT blocks FROM list_rows WHERE list = ?", target):
                named.update(extents.decode_block_ids(blocks))
    for counted in _COUNTED:
        for name, count in rows(f"SELECT {counted}"):
            named[name] -= count
    yield from (f"{name!r} is miscounted by {off}" for name, off in named.items() if off)
    yield from (f"{block!r} is gone" for (block,) in rows("SELECT block FROM blocks") if block not in site.shelf.held)
    yield from (f"the count of {what} is off" for what, statement in _SUMS.items() if rows(statement) != [(0,)])
    for table in ("objects", "versions", "tombstones", "uploads", "entries", "debts", "blocks"):
        strays = [row for row in rows(f"SELECT bucket, key FROM {table}") if _owner(site, *row) != group]
        yield from (f"{table} has {row} of another shard" for row in strays)


def _owner(site: Site, bucket: str, key: bytes) -> GroupId:
    return site.meta.view.group_of(bucket, key.decode())


def _trimming(site: Site) -> list[GroupId]:
    return [group for group in site.shards if site.rows("SELECT 1 FROM trimming", group=group)]


async def _end_claims(site: Site) -> None:
    with suppress(Busy, OutcomeUnknown, Unavailable):
        await ClaimsWorker(meta=site.meta, clock=site.clock).work()
