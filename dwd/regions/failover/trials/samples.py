"""Reads samples of a bucket: one version of each storage class under each encryption key, inline and in blocks.

A remote tier that none of them is in gets a sample of its own, which is one of the bucket's blocks there.

It uses the `Reader` of GetObject on this region's own metadata. No other region is asked, whatever the bucket's
consistency level or read-through setting.
"""

import asyncio
import re
import secrets
from collections import defaultdict
from collections.abc import Collection, Iterable
from contextlib import aclosing
from dataclasses import dataclass, field, replace

from dwd.base.blocks import Owner
from dwd.base.errors import Corrupt, DwError, InvariantViolation, NotFound
from dwd.base.ids import GroupId
from dwd.base.units import KIB
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.meta.core.control.rows import BucketRow, Standing
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, FindBlocks, GetObject, HeadObject, ListVersions, ObjectAnswer
from dwd.meta.core.shard.rows import ObjectRow, OwnedBlock
from dwd.net.keys.vault import is_in_vault
from dwd.objects.at_rest import Unsealer, object_encryption
from dwd.objects.context import Context, listing_headers
from dwd.objects.core.ranges import ByteRange
from dwd.objects.encryption import EncryptionMode
from dwd.objects.read import Reader
from dwd.regions.failover.core.trial_results import BucketResult
from dwd.regions.failover.trials.survey import Survey
from dwd.regions.failover.trials.tier_blocks import NotTriedError, TierBlockFinder

SAMPLE_BYTES = 4 * KIB
PROBLEM_CHARACTERS_MAX = 400


@dataclass(slots=True, kw_only=True)
class _Turn:
    """How far one bucket's turn has come."""

    bucket: BucketRow
    deadline: float
    key: str = ""
    version: int = 0
    storage_class: str | None = None
    """With `key` and `version`, the version that is being read."""
    schemes_read: set[str] = field(default_factory=set)
    has_skipped: bool = False


class SampleReader:
    """Reads samples for one round of trials.

    It skips the samples in tiers and under keys in Vault that are not among the `working` dependencies, and those that
    the remaining `requests` to tiers do not suffice for.
    """

    def __init__(
        self, context: Context, finder: TierBlockFinder, survey: Survey, working: Collection[str], requests: int
    ) -> None:
        self._context, self._finder, self._survey, self._working = context, finder, survey, working
        self.requests = requests
        self.is_budget_spent = False

    async def try_bucket(self, name: str, last: BucketResult, *, versions: int, deadline: float) -> BucketResult | None:
        """Returns the bucket's new result, or None if nothing failed but something was skipped.

        The samples come from the next `versions` versions after those that the last turn searched.
        """
        clock, stock = self._context.clock, self._survey.stocks[name]
        result = BucketResult(at_unix_ms=clock.unix_ms(), contents=stock.contents, after_key=last.after_key)
        turn = _Turn(bucket=self._survey.buckets[name], deadline=deadline)
        try:
            async with asyncio.timeout(deadline - clock.monotonic()):
                if last.failed_key:
                    await self._read(turn, last.failed_key, last.failed_version)
                if turn.has_skipped:
                    return None
                samples, after_key = await self._choose_samples(name, last.after_key, versions, deadline)
                for sample in samples:
                    await self._read(turn, sample.key, sample.version)
                for scheme in stock.tiers:
                    if scheme not in turn.schemes_read:
                        await self._read_tier(turn, scheme)
        except NotTriedError:
            return None
        except InvariantViolation:
            raise
        except (DwError, TimeoutError) as error:
            problem = describe_error(error, turn.key)
            if turn.storage_class is not None:
                problem = f"an object in class {turn.storage_class or 'STANDARD'}: {problem}"
            return replace(result, problem=problem, failed_key=turn.key, failed_version=turn.version)
        return None if turn.has_skipped else replace(result, after_key=after_key)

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

    async def _read(self, turn: _Turn, key: str, version: int) -> None:
        turn.key, turn.version = key, version
        await self._read_version(turn)
        turn.key, turn.version, turn.storage_class = "", 0, None

    async def _read_version(self, turn: _Turn) -> None:
        """Reads the start of the turn's current version, unless it is gone."""
        meta, bucket, deadline = self._context.meta, turn.bucket, turn.deadline
        query = GetObject(bucket=bucket.name, key=turn.key, length=SAMPLE_BYTES, limit=1, version=turn.version)
        answer = await meta.read(query, deadline=deadline)
        if (row := answer.object) is None or row.marker:
            return
        turn.storage_class, encryption = listing_headers(row).storage_class, object_encryption(row.sealing)
        if encryption.named_key:
            named = meta.view.named_key(encryption.named_key)
            if named is None or named.standing is not Standing.ENABLED:
                return  # no region may serve it, and the keys of the regions are compared
            if is_in_vault(named.sealed_key) and key_dependency(named.name) not in self._working:
                turn.has_skipped = True
                return
        first = answer.blocks[0] if answer.blocks else None
        scheme = first.owned.stored.profile if first else ""
        requests = 2 if first and first.content.packing else 1  # a compressed block's table is read first
        if is_remote_tier(scheme) and not self._admit(turn, scheme, requests):
            return
        try:
            await self._read_data(bucket, row, answer, deadline)
            turn.schemes_read.add(scheme)
        except InvariantViolation:
            raise
        except DwError:
            head = HeadObject(bucket=bucket.name, key=turn.key, version=turn.version)
            if (now := (await meta.read(head, deadline=deadline)).object) and now.modified == row.modified:
                raise

    async def _read_tier(self, turn: _Turn, scheme: str) -> None:
        if self._admit(turn, scheme, 1):
            try:
                block = await self._finder.find(self._survey, turn.bucket.name, scheme, turn.deadline)
            except NotTriedError:
                self.requests += 1
                raise
            await read_tier_block(self._context, block, self._survey.tiers[scheme], turn.deadline)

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

    def _admit(self, turn: _Turn, scheme: str, requests: int) -> bool:
        """Takes the requests for a sample in a tier, or notes that it is skipped."""
        if scheme in self._working:
            if requests <= self.requests:
                self.requests -= requests
                return True
            self.is_budget_spent = True
        turn.has_skipped = True
        return False


async def read_tier_block(context: Context, block: OwnedBlock, shards: Iterable[GroupId], deadline: float) -> None:
    """Reads like `read_stored_block`, but accepts that the block has been deleted from `shards` meanwhile."""
    try:
        await read_stored_block(context, block, deadline)
    except Corrupt, NotFound:
        again = FindBlocks(blocks=(block.stored.block,))
        for group in shards:
            if (await context.meta.read_group(group, again, deadline=deadline)).blocks:
                raise


async def read_stored_block(context: Context, block: OwnedBlock, deadline: float) -> None:
    """Reads and verifies the start of a block, without its object's key. Raises as `BlockStore.read` does."""
    owner, length = Owner(bucket=block.bucket, key=block.key), min(SAMPLE_BYTES, block.stored.length)
    await context.blocks.read(block.stored, owner=owner, offset=0, length=length, deadline=deadline)


def key_dependency(name: str) -> str:
    """Returns the name under which the result of a key in Vault is stored."""
    return f"key {name}"


def describe_error(error: DwError | TimeoutError, key: str = "") -> str:
    """Returns the message without the object's `key`, because every role can read the results without an audit."""
    if not isinstance(error, DwError):
        return "it did not answer in time"
    forms = "|".join(map(re.escape, (repr(key), key)))
    message = re.sub(rf"(?<!\w)(?:{forms})(?!\w)", "KEY", error.message) if key else error.message
    return message[:PROBLEM_CHARACTERS_MAX]
