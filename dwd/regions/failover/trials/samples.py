"""Reads samples of a bucket: one version of each storage class under each encryption key, inline and in blocks.

It uses the `Reader` of GetObject on this region's own metadata. No other region is asked, whatever the bucket's
consistency level or read-through setting.
"""

from __future__ import annotations

import asyncio
import secrets
from collections import defaultdict
from collections.abc import Collection
from contextlib import aclosing
from dataclasses import replace

from dwd.base.blocks import Owner
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.units import KIB
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.meta.core.control.rows import BucketRow, Standing
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, GetObject, HeadObject, ListVersions, ObjectAnswer
from dwd.meta.core.shard.rows import ObjectRow, OwnedBlock
from dwd.net.keys.vault import is_in_vault
from dwd.objects.at_rest import Unsealer, object_encryption
from dwd.objects.context import Context, listing_headers
from dwd.objects.core.ranges import ByteRange
from dwd.objects.encryption import EncryptionMode
from dwd.objects.read import Reader
from dwd.regions.failover.core.trial_results import BucketResult, Stock

SAMPLE_BYTES = 4 * KIB
PROBLEM_CHARACTERS_MAX = 400


class _OverBudgetError(Exception):
    """A sample is in a tier, and no request is left for it."""


class SampleReader:
    """Reads samples for one round of trials.

    It skips the samples in tiers and under keys in Vault that are not among the `working` dependencies, whose own
    results cover them. `requests` is what remains of the round's budget for tiers.
    """

    def __init__(self, context: Context, working: Collection[str], requests: int) -> None:
        self._context, self._working = context, working
        self.requests = requests
        self.is_budget_spent = False

    async def try_bucket(
        self, bucket: BucketRow, stock: Stock, last: BucketResult, *, versions: int, deadline: float
    ) -> BucketResult | None:
        """Returns the bucket's new result, or None if the budget did not suffice.

        The samples come from the next `versions` versions after those that the last turn searched.
        """
        clock = self._context.clock
        result = BucketResult(at_unix_ms=clock.unix_ms(), contents=stock.contents, after_key=last.after_key)
        key, version = last.failed_key, last.failed_version
        try:
            async with asyncio.timeout(deadline - clock.monotonic()):
                if key and not await self._read(bucket, key, version, deadline):
                    return None
                key, version = "", 0
                samples, after_key = await self._choose_samples(bucket.name, last.after_key, versions, deadline)
                for sample in samples:
                    key, version = sample.key, sample.version
                    await self._read(bucket, key, version, deadline)
        except _OverBudgetError:
            self.is_budget_spent = True
            return None
        except InvariantViolation:
            raise
        except (DwError, TimeoutError) as error:
            problem = f"{key!r}: {describe_error(error)}" if key else describe_error(error)
            return replace(result, problem=problem, failed_key=key, failed_version=version)
        return replace(result, after_key=after_key)

    async def _choose_samples(
        self, bucket: str, after_key: str, versions: int, deadline: float
    ) -> tuple[list[ObjectRow], str]:
        """Returns a random version of each kind, and the key after which to continue. It wraps around at the end."""
        kinds, start = defaultdict[object, list[ObjectRow]](list), after_key
        while versions > 0:
            query = ListVersions(bucket=bucket, after_key=after_key, limit=min(versions, QUERY_PAGE_MAX))
            page = await self._context.meta.list_versions(query, deadline=deadline)
            for row in page.versions:
                if not row.marker:
                    has_blocks = row.size > 0 and row.inline_bytes < 0
                    kinds[listing_headers(row).storage_class, object_encryption(row.sealing), has_blocks].append(row)
            after_key = page.next_key if page.truncated else ""
            if not after_key and (kinds or not start):
                break
            versions -= len(page.versions) or (query.limit if after_key else 0)
            start = after_key and start
        return [secrets.choice(rows) for rows in kinds.values()], after_key

    async def _read(self, bucket: BucketRow, key: str, version: int, deadline: float) -> bool:
        """Reads the start of a version, unless it is gone. Returns False if a dependency keeps it from being tried."""
        meta = self._context.meta
        query = GetObject(bucket=bucket.name, key=key, length=SAMPLE_BYTES, limit=1, version=version)
        answer = await meta.read(query, deadline=deadline)
        if (row := answer.object) is None or row.marker:
            return True
        encryption = object_encryption(row.sealing)
        if encryption.named_key:
            named = meta.view.named_key(encryption.named_key)
            if named is None or named.standing is not Standing.ENABLED:
                return True  # no region may serve it, and the keys of the regions are compared
            if is_in_vault(named.sealed_key) and key_dependency(named.name) not in self._working:
                return False
        first = answer.blocks[0] if answer.blocks else None
        if first and is_remote_tier(first.owned.stored.profile):
            if first.owned.stored.profile not in self._working:
                return False
            self._spend(2 if first.content.packing else 1)  # a compressed block's table is read first
        try:
            await self._read_data(bucket, row, answer, deadline)
        except InvariantViolation:
            raise
        except DwError:
            head = HeadObject(bucket=bucket.name, key=key, version=version)
            if (now := (await meta.read(head, deadline=deadline)).object) and now.modified == row.modified:
                raise
        return True

    async def _read_data(self, bucket: BucketRow, row: ObjectRow, answer: ObjectAnswer, deadline: float) -> None:
        context, encryption = self._context, object_encryption(row.sealing)
        if encryption.mode is EncryptionMode.CUSTOMER_KEY:  # only the client can decrypt it
            for placed in answer.blocks:
                await read_stored_block(context, placed.owned, deadline)
            return
        await context.keys.prefetch_named_key(encryption.named_key)
        unsealer = Unsealer(context.keys, bucket, row.key, row.sealing, b"")
        wanted = ByteRange(start=0, end=min(SAMPLE_BYTES, answer.blocks[0].end if answer.blocks else row.size))
        async with aclosing(Reader(context, row, answer, wanted, unsealer).chunks()) as chunks:
            async for _ in chunks:
                pass

    def _spend(self, requests: int) -> None:
        if requests > self.requests:
            raise _OverBudgetError
        self.requests -= requests


async def read_stored_block(context: Context, block: OwnedBlock, deadline: float) -> None:
    """Reads and verifies the start of a block, without its object's key. Raises as `BlockStore.read` does."""
    owner, length = Owner(bucket=block.bucket, key=block.key), min(SAMPLE_BYTES, block.stored.length)
    await context.blocks.read(block.stored, owner=owner, offset=0, length=length, deadline=deadline)


def key_dependency(name: str) -> str:
    """Returns the name under which the result of a key in Vault is stored."""
    return f"key {name}"


def describe_error(error: DwError | TimeoutError) -> str:
    return error.message[:PROBLEM_CHARACTERS_MAX] if isinstance(error, DwError) else "it did not answer in time"
