"""Finds the buckets that depend on a named key, so that a key that fails does not count against the others.

A request can choose any key for an object, and the shards keep no totals by key. So only a search of all its versions
shows that a bucket does not need a key. The search reads only metadata, and is not stored, because the next write could
disprove it.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping

from dwd.base.errors import DwError, InvariantViolation
from dwd.base.frozen import frozen
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, ListVersions
from dwd.objects.at_rest import object_encryption
from dwd.objects.context import Context
from dwd.regions.failover.trials.survey import Survey
from dwd.runtime.concurrency import for_each_concurrent

VERSIONS_MAX = 30_000
"""The most versions of one bucket that a round searches."""
AT_ONCE = 16


@frozen
class KeyUsers:
    by_key: Mapping[str, Collection[str]]
    """For each key's name, the buckets that have it as their default, or have a version under it."""
    unsearched: frozenset[str]
    """The buckets that were not searched to their end, and so may use any key."""


async def find_key_users(context: Context, survey: Survey, deadline: float) -> KeyUsers:
    by_key = defaultdict[str, set[str]](set)
    unsearched = set(survey.stocks).union(*(survey.shards[group] for group in survey.silent))
    for row in survey.buckets.values():
        by_key[row.at_rest.named_key].add(row.name)

    async def search(bucket: str) -> None:
        key, version, limit = "", 0, min(QUERY_PAGE_MAX, VERSIONS_MAX)
        for _ in range(VERSIONS_MAX // limit):
            query = ListVersions(bucket=bucket, after_key=key, after_version=version, limit=limit)
            page = await context.meta.list_versions(query, deadline=deadline)
            for row in page.versions:
                by_key[object_encryption(row.sealing).named_key].add(bucket)
            if not page.truncated:
                unsearched.discard(bucket)
                return
            key, version = page.next_key, page.next_version

    async def attempt(bucket: str) -> None:
        if (seconds := deadline - context.clock.monotonic()) <= 0:
            return
        try:
            async with asyncio.timeout(seconds):
                await search(bucket)
        except InvariantViolation:
            raise
        except DwError, TimeoutError:
            return  # it stays unsearched

    await for_each_concurrent(survey.stocks, attempt, at_once=AT_ONCE)
    return KeyUsers(by_key=by_key, unsearched=frozenset(unsearched))
