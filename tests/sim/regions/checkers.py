"""What must hold once the faults are over and every region says that it owes nothing.

Each checker yields (its name, what is wrong).
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from dwd.base.crdt import merkle
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard.replication import entries
from dwd.meta.core.shard.usage.schema import IS_OLD
from dwd.objects.core.names import version_name
from tests.sim.regions.clients import COMMON_TAG
from tests.sim.regions.history import History, Versions, records_of, versions_of
from tests.sim.regions.site import Site
from tests.support.fakes.regions import USER

Findings = Iterator[tuple[str, str]]

_OF_SHARDS = (
    "SELECT bucket, key, etag, modified FROM objects",
    "SELECT bucket, key, stamp, etag FROM displaced",
    "SELECT bucket, key, slot, dot, history FROM entries WHERE NOT deleted",
)
_OF_CONTROL = (
    "SELECT name, admin, standing FROM users",
    "SELECT access_key, user, standing FROM access_keys",
    "SELECT name, owner, identity FROM buckets JOIN bucket_identities USING (name)",
    "SELECT bucket, kind, document FROM bucket_documents",
)
_OWNERS = ("versions", "objects WHERE (bucket, key) NOT IN (SELECT bucket, key FROM versions)")


def all_versions(site: Site) -> Versions:
    """Returns the versions of all keys."""
    found: Versions = {}
    for bucket, key in site.rows("SELECT bucket, key FROM objects UNION SELECT bucket, key FROM versions"):
        found |= versions_of(site, bucket, key.decode())
    return found


def convergence(sites: Sequence[Site]) -> Findings:
    """All regions have the same versions, conflict records, users, keys and buckets."""

    def state(site: Site) -> set[Any]:
        rows = [site.rows(one, control=one in _OF_CONTROL) for one in (*_OF_SHARDS, *_OF_CONTROL)]
        return set(all_versions(site).items()).union(*rows)

    for site in sites[1:]:
        for row in sorted(state(sites[0]) ^ state(site), key=repr):
            yield "convergence", f"only one of {sites[0].name} and {site.name} has {row}"


def writes(site: Site, history: History) -> Findings:
    """A write is there unless a client removed it or it is in a record or was decided on. So are its tags and lock."""
    held = all_versions(site)
    for write in history.replaced:
        shown = held.get(write)
        if shown is None:
            empty = write.slot == NULL_VERSION and write.etag.startswith("marker")
            excused = empty or write in history.removed or write in history.given_up
            if not excused and write not in records_of(site, write.bucket, write.key).values():
                yield "no-lost-write", f"{site.name} has neither {write} nor a conflict record of it"
            continue
        if undone := history.beneath[write, shown.stamp] & history.ended:
            yield "no-resurrection", f"{site.name} has {write} by a ruling on {min(undone)}, which a client removed"
        if write in history.removed and write not in history.revived:
            yield "no-resurrection", f"{site.name} has {write}, which a client removed"
        wrong = shown.tags ^ (history.tagged[write] - history.untagged[write])
        if write not in history.decided and any(name != COMMON_TAG for name, _ in wrong):
            yield "tags", f"{site.name} is wrong about {sorted(wrong)} of {write}"
        if shown.until_unix_ms != history.retained[write]:
            yield "locks", f"{write} does not have its longest retention in {site.name}"
    for (key,) in site.rows("SELECT access_key FROM access_keys", control=True):
        if key in history.revoked:
            yield "no-resurrection", f"{site.name} has the deleted access key {key}"


def counters(site: Site) -> Findings:
    """Usage and the digests of leaves are the sums of the rows."""
    off: Counter[tuple[str, str | int]] = Counter()
    for owners in _OWNERS:
        for bucket, size in site.rows(f"SELECT bucket, size FROM {owners}"):
            off.update({(bucket, "objects"): 1, (bucket, "bytes"): size})
    for bucket, objects, size in site.rows("SELECT bucket, objects, bytes FROM buckets"):
        off.subtract({(bucket, "objects"): objects, (bucket, "bytes"): size})
    if site.rows("SELECT 1 FROM sqlite_schema WHERE name = 'old_totals'"):
        off.update((bucket, "old") for (bucket,) in site.rows(f"SELECT bucket FROM versions WHERE {IS_OLD}"))
        for bucket, count in site.rows("SELECT bucket, noncurrent + markers FROM old_totals"):
            off[bucket, "old"] -= count
    for row in site.rows(f"SELECT bucket, leaf, {entries.COLUMNS} FROM entries"):
        one = entries.decode_entry(row[2:])
        off[row[0], row[1]] += merkle.digest_of(one.slot.key.encode(), one.slot.name, one.register, one.etag)
    for bucket, leaf, digest in site.rows("SELECT bucket, leaf, digest FROM leaves"):
        off[bucket, leaf] -= int.from_bytes(digest)
    yield from (
        ("counters", f"{what} is off by {by} in {site.name}") for what, by in off.items() if by % merkle.MODULUS
    )


async def contents(site: Site, bodies: Mapping[str, bytes]) -> list[tuple[str, str]]:
    """Every version reads as it was written."""
    found = []
    for write in all_versions(site):
        if write.etag in bodies:
            version = version_name(write.slot)
            opened = await site.objects.open(USER, write.bucket, write.key, version=version, deadline=site.soon())
            if b"".join([bytes(piece) async for piece in opened.chunks()]) != bodies[write.etag]:
                found.append(("contents", f"{write} has other bytes in {site.name}"))
    return found
