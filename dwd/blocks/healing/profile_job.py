"""The job `bucket.profile` changes a bucket's policy and re-encodes its blocks while the bucket is in use.

Steps: the policy is set in the control group; every shard that owns keys of the bucket is told its new epoch, so that
nobody writes by the old policy any more (what was already written by it is accepted with its target profile noted, and
re-encoded later); then all block rows are walked, and what is stored otherwise is re-encoded, paced, some blocks at a
time. Objects inside their commands have no blocks and stay as they are.

Idempotent: a block that is as it should be is passed over, so a runner may begin again anywhere. A block that was
deleted, overwritten or repaired meanwhile is left to whoever did that; passes are repeated until one finds nothing to
do. Blocks that cannot be read now are counted, do not stop the rest, and fail the job at its end by name.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from dataclasses import asdict, replace

from dwd.base.blocks import StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, DwError, InvalidArgument, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, GroupId
from dwd.base.limits import BLOCK_BYTES
from dwd.base.policy import AUTO, CRITICALITIES, TIERS, Policy, tier_name
from dwd.base.settings.declaration import TIER
from dwd.base.units import counted, format_bytes
from dwd.blocks.healing import convert_option
from dwd.blocks.healing.reencode import Reencoder, ReencodeResult, target_profile
from dwd.blocks.placement.core.choice import Choice, validate
from dwd.blocks.placement.core.conversion import is_auto
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.placement.policies import choice_on, layout_domains
from dwd.blocks.placement.stored import count_tolerated_failures
from dwd.blocks.placement.topology import Topology
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetBucketPolicy
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.shard.commands import ReplaceBlock, UnsealBucket, UpdateBlock
from dwd.meta.core.shard.queries import FROM_THE_START, BucketBlocks, GetCounts, GetHoldings, Holding
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.jobs.kinds import JobPlan, LeaseLost, RunningJob
from dwd.meta.usage import usage
from dwd.runtime.pacing import TokenBucket

CALL_SECONDS = 20.0
BLOCK_SECONDS = 60.0
SCAN_ROWS = 256
"""Rows of a page: so many blocks may be walked again by another runner."""
AT_ONCE = 2
"""How many blocks are re-encoded at once. Each keeps the block and its fragments in memory."""
PASSES_MAX = 16
UNREADABLE_SHOWN = 5

SET, TELL, STORE = "set the policy", "tell the shards", "store anew"  # stored text
ARGUMENTS = frozenset({"bucket", "profile", "tier", "criticality", "fallback", "convert"})
_FLAGS = {"yes": True, "no": False}


@frozen
class Walk:
    """Where the walk stands, and what it did. `changed`: blocks this pass found otherwise than they should be."""

    group: int = 0
    after: str = ""
    passes: int = 0
    walked: int = 0
    changed: int = 0
    stored: int = 0
    stored_bytes: int = 0
    unreadable: tuple[str, ...] = ()
    unreadable_count: int = 0

    def encode(self) -> bytes:
        return json.dumps(asdict(self), separators=(",", ":")).encode()

    @classmethod
    def decode(cls, encoded: bytes) -> Walk:
        if not encoded:
            return cls()
        found = json.loads(encoded)
        return cls(**{**found, "unreadable": tuple(found["unreadable"])})


class ProfileKind:
    """`JobKind`."""

    name = "bucket.profile"

    def __init__(
        self,
        *,
        meta: MetaClient,
        store: ErasureBlockStore,
        topology: Topology,
        clock: Clock,
        bytes_per_second: int,
    ) -> None:
        self._meta, self._store, self._topology, self._clock = meta, store, topology, clock
        self._anew = Reencoder(store)
        self._bytes = TokenBucket(clock, rate=bytes_per_second, burst=max(bytes_per_second, BLOCK_BYTES))

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        row = await self._bucket(arguments.get("bucket", ""))
        layout, topology = self._topology.layout(), self._meta.view.topology()
        present = policy_of(row, topology)
        policy, convert = requested_policy(present, arguments)
        domains, tier = layout_domains(layout), TIER.of(topology)
        before, after = choice_on(present, layout, topology), validate(policy, domains, tier)
        total = 0
        for group in self._meta.holders(row.name) if convert else ():
            total += (await self._meta.read_group(group, GetCounts(), deadline=self._soon())).blocks
        holdings = await self._read_holdings(row.name)
        # The lines are part of the plan's hash, so the effect of an outage is an estimate.
        now = min((parse_scheme(held.profile).parity for held in holdings), default=before.profile.losses_survived)
        afterwards = (after.meanwhile or after.profile).losses_survived
        if holdings and not convert:
            afterwards = min(afterwards, now)
        estimates = [await self._held(row.name, total)] if convert else []
        if (tolerated := count_tolerated_failures(holdings, self._topology)) is not None and tolerated < now:
            estimates.append(f"until they are repaired, some blocks tolerate {counted(tolerated, 'more failure')}")
        return JobPlan(
            steps=(SET, TELL, STORE) if convert else (SET, TELL),
            lines=(
                f"bucket {row.name}: change from {_describe(row.policy, before)} to {_describe(policy, after)}",
                *(f"  {reason}" for reason in after.reasons),
                f"storage overhead: {before.profile.overhead:.2f}x now, {after.profile.overhead:.2f}x afterwards",
                f"failures tolerated: {now} now, {afterwards} afterwards",
                "existing objects are re-encoded and stay readable" if convert else "existing objects are not changed",
            ),
            warnings=_warnings(before, after) + convert_option.describe(self._meta, row.name, policy, convert=convert),
            estimates=tuple(estimates),
            total=total,
            unit="blocks",
            details=json.dumps({"epoch": row.epoch}, separators=(",", ":")).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        if job.step_name == SET:
            await self._set(job)
        elif job.step_name == TELL:
            await self._tell(job)
        else:
            await self._reencode_all(job)

    async def verify(self, job: RunningJob) -> None:
        """Walks the bucket once more to check that no block has another profile. Blocks that arrived meanwhile are
        re-encoded, and the walk starts over.
        """
        if STORE not in job.plan.steps:
            return
        walk = await self._pass(job, Walk())
        if walk.changed:
            raise Unavailable(
                "bucket.profile_left",
                f"{counted(walk.changed, 'block was', 'blocks were')} added during the conversion; checking again",
            )
        if walk.unreadable_count:
            raise _unreadable(walk)

    async def cancelled(self, job: RunningJob) -> None:
        """The policy stays, every block is readable in the profile it has; the job can be started again."""

    async def _set(self, job: RunningJob) -> None:
        row = await self._bucket(job.arguments["bucket"])
        policy, convert = requested_policy(row.policy, job.arguments)
        if is_auto(policy) and not convert:  # before the policy, which would start repair's conversions
            await convert_option.turn_off(self._meta, job)
        await job.control(
            SetBucketPolicy(
                name=row.name,
                profile=policy.profile,
                tier=policy.tier,
                criticality=policy.criticality,
                allow_fallback=policy.allow_fallback,
                expected_epoch=json.loads(job.plan.details)["epoch"],
            )
        )
        if is_auto(policy) and convert:
            await convert_option.reset(self._meta, job)

    async def _tell(self, job: RunningJob) -> None:
        _ = await self._present(job)
        row = await self._bucket(job.arguments["bucket"])
        for group in self._meta.holders(row.name):
            await job.shard(group, UnsealBucket(bucket=row.name, bucket_epoch=row.epoch))
        job.conclude(f"new writes to bucket {row.name} use {_words(row.policy)}")

    async def _present(self, job: RunningJob) -> Policy:
        """The bucket's policy, which is still this job's. Raises Conflict, NotFound."""
        row = await self._bucket(job.arguments["bucket"])
        if requested_policy(row.policy, job.arguments)[0] != row.policy:
            raise Conflict("bucket.policy_changed", f"the policy of bucket {row.name} was changed concurrently")
        return policy_of(row, self._meta.view.topology())

    async def _reencode_all(self, job: RunningJob) -> None:
        walk = Walk.decode(job.cursor)
        while True:
            walk = await self._pass(job, walk)
            if not walk.changed or walk.passes >= PASSES_MAX:
                break
            walk = replace(
                walk, group=0, after="", changed=0, passes=walk.passes + 1, unreadable=(), unreadable_count=0
            )
        job.conclude(f"re-encoded {counted(walk.stored, 'block', commas=True)} ({format_bytes(walk.stored_bytes)})")

    async def _pass(self, job: RunningJob, walk: Walk) -> Walk:
        """From where the walk stands over all rows of all shards that own keys of the bucket."""
        for group in sorted(self._meta.holders(job.arguments["bucket"])):
            if group < walk.group:
                continue
            walk = walk if group == walk.group else replace(walk, group=group, after="")
            more = True
            while more:
                policy = await self._present(job)
                page, ahead, more = await self._page(job, walk)
                walk = await self._convert(job, ahead, page, policy)
                done = min(walk.walked, job.plan.total) if not walk.passes else job.plan.total
                await job.report(done=done, cursor=walk.encode())
        return walk

    async def _page(self, job: RunningJob, walk: Walk) -> tuple[tuple[OwnedBlock, ...], Walk, bool]:
        after = BlockId(bytes.fromhex(walk.after)) if walk.after else FROM_THE_START
        query = BucketBlocks(bucket=job.arguments["bucket"], after=after, scan=SCAN_ROWS)
        answer = await self._meta.read_group(GroupId(walk.group), query, deadline=self._soon())
        moved = replace(walk, after=answer.next_after.hex(), walked=walk.walked + answer.scanned)
        return answer.blocks, moved, answer.more

    async def _convert(self, job: RunningJob, walk: Walk, page: tuple[OwnedBlock, ...], policy: Policy) -> Walk:
        """Re-encodes the blocks that need it. Raises the first transient error after all were tried."""
        due = [owned for owned in page if not self._is_as_it_should_be(owned, policy)]
        gate = asyncio.Semaphore(AT_ONCE)
        passing: list[DwError] = []
        unreadable: list[str] = []
        stored: list[int] = []

        async def one(owned: OwnedBlock) -> None:
            async with gate:
                if any(isinstance(error, LeaseLost) for error in passing):
                    return
                try:
                    if await self._one(job, GroupId(walk.group), owned, policy):
                        stored.append(owned.stored.length)
                    await job.report()
                except Corrupt:
                    unreadable.append(owned.stored.block.hex())
                except DwError as error:
                    passing.insert(0 if isinstance(error, LeaseLost) else len(passing), error)

        async with asyncio.TaskGroup() as tasks:
            for owned in due:
                _ = tasks.create_task(one(owned))
        if passing:
            raise passing[0]
        return replace(
            walk,
            changed=walk.changed + len(due) - len(unreadable),
            stored=walk.stored + len(stored),
            stored_bytes=walk.stored_bytes + sum(stored),
            unreadable=(*walk.unreadable, *unreadable)[:UNREADABLE_SHOWN],
            unreadable_count=walk.unreadable_count + len(unreadable),
        )

    async def _one(self, job: RunningJob, group: GroupId, owned: OwnedBlock, policy: Policy) -> bool:
        """Returns whether the block was re-encoded."""
        old = owned.stored
        scheme, wanted = target_profile(self._store, owned, policy, self._meta.view.topology())
        if old.profile == scheme.scheme:
            return await self._say(job, group, old, replace(old, wanted=wanted))
        pause = self._bytes.take(old.length)
        while pause:
            await job.wait(pause)
            pause = self._bytes.take(old.length)

        async def commit(before: StoredBlock, after: StoredBlock) -> None:
            await job.shard(group, ReplaceBlock(old=before, new=after))

        deadline = self._clock.monotonic() + BLOCK_SECONDS
        return (
            await self._anew.reencode(owned, scheme, commit, wanted=wanted, deadline=deadline) is ReencodeResult.STORED
        )

    async def _say(self, job: RunningJob, group: GroupId, old: StoredBlock, new: StoredBlock) -> bool:
        """The bytes are as they should be, the row says otherwise."""
        try:
            await job.shard(group, UpdateBlock(old=old, new=new))
        except LeaseLost:
            raise
        except (NotFound, Conflict):
            return False  # deleted, or repaired: the next pass finds it
        return False

    def _is_as_it_should_be(self, owned: OwnedBlock, policy: Policy) -> bool:
        scheme, wanted = target_profile(self._store, owned, policy, self._meta.view.topology())
        return (owned.stored.profile, owned.stored.wanted) == (scheme.scheme, wanted)

    async def _bucket(self, name: str) -> BucketRow:
        """Reads the bucket from the control group. Raises NotFound, or Conflict while it is being deleted."""
        row = (await self._meta.read(GetBucket(name=name), deadline=self._soon())).bucket
        if row is None:
            raise NotFound("objects.no_such_bucket", f"bucket {name[:64]!r} not found")
        if row.state is not BucketState.ACTIVE:
            raise Conflict("meta.bucket_sealed", f"bucket {name} is being deleted")
        return row

    async def _read_holdings(self, bucket: str) -> list[Holding]:
        holdings: list[Holding] = []
        for group in self._meta.holders(bucket):
            holdings += (await self._meta.read_group(group, GetHoldings(bucket=bucket), deadline=self._soon())).holdings
        return [held for held in holdings if not is_remote_tier(held.profile)]

    async def _held(self, bucket: str, rows: int) -> str:
        objects = stored = 0
        async for held in usage(self._meta, [bucket], deadline=self._soon()):
            objects, stored = objects + held.objects, stored + held.stored
        to_scan = counted(rows, "block row", commas=True)
        return f"{counted(objects, 'object', commas=True)}, {format_bytes(stored)} in blocks; {to_scan} to scan"

    def _soon(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def requested_policy(policy: Policy, arguments: Mapping[str, str]) -> tuple[Policy, bool]:
    """Returns `policy` with the changes in `arguments`, and whether existing blocks are to be re-encoded.
    Raises InvalidArgument.
    """
    unknown = set(arguments) - ARGUMENTS
    if unknown:
        raise InvalidArgument("bucket.arguments", f"bucket.profile does not accept {', '.join(sorted(unknown))}")
    tier, criticality = arguments.get("tier", ""), arguments.get("criticality", "")
    fallback, convert = arguments.get("fallback", ""), arguments.get("convert", "yes")
    for value, names, what in (
        (tier, TIERS, "tier"),
        (criticality, CRITICALITIES, "criticality"),
        (fallback, _FLAGS, "fallback"),
        (convert, _FLAGS, "convert"),
    ):
        if value and value not in names:
            raise InvalidArgument("bucket.arguments", f"{what} must be one of {', '.join(names)}, not {value[:40]!r}")
    wish = replace(
        policy,
        profile=arguments.get("profile") or policy.profile,
        tier=TIERS[tier] if tier else policy.tier,
        criticality=CRITICALITIES[criticality] if criticality else policy.criticality,
        allow_fallback=_FLAGS[fallback] if fallback else policy.allow_fallback,
    )
    return wish, _FLAGS[convert or "yes"]


def _words(policy: Policy) -> str:
    words = [policy.profile or AUTO]
    if policy.profile in {"", AUTO}:
        words += [f"tier {tier_name(policy.tier)}"] if policy.tier else []
        words += [f"criticality {policy.criticality.name.lower()}"]
    return ", ".join(words) + (", with fallback" if policy.allow_fallback else "")


def _describe(policy: Policy, choice: Choice) -> str:
    words = _words(policy)
    return words if choice.profile.scheme == policy.profile else f"{words} ({choice.profile.scheme})"


def _warnings(before: Choice, after: Choice) -> tuple[str, ...]:
    found = []
    if after.profile.losses_survived < before.profile.losses_survived:
        found.append("the new profile tolerates fewer failures")
    if after.shortfall:
        found.append(
            f"{after.profile.name} {after.shortfall}: blocks are written with a weaker profile and upgraded later"
        )
    if not after.profile.parity:
        found.append("losing one device causes data loss")
    return tuple(found)


def _unreadable(walk: Walk) -> Corrupt:
    named = ", ".join(walk.unreadable)
    return Corrupt(
        "bucket.blocks_unreadable",
        f"{counted(walk.unreadable_count, 'unreadable block was', 'unreadable blocks were')} not converted: {named}",
        hint="bring the devices back online, or check `dwctl heal list`; then start the job again",
    )
