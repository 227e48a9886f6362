"""The `bucket.profile` job changes a bucket's storage policy and re-encodes its blocks while the bucket is in use.

1. It sets the new policy in the control Raft group. This raises the bucket's epoch (its version number).
2. It sends that epoch to the bucket's metadata shards, so that new writes stop using the old policy. A block that was
   already written under the old policy can still be committed, and is marked for re-encoding.
3. It scans all the bucket's blocks, and re-encodes those that do not match the policy, at a limited rate.

Objects stored inline in the metadata have no blocks, and are unaffected.

The job skips blocks that already match, so it can safely resume from any position. It also skips blocks that are
concurrently deleted, overwritten or repaired, and repeats the scan until nothing is left. Unreadable blocks do not stop
the scan, but the job fails at the end and lists them.

The option `convert` says whether the job also re-encodes the existing blocks.
Background repair would re-encode them too, unless the auto-convert setting is off. A job that must not convert existing
blocks therefore turns the setting off.

The remaining time is estimated from the blocks converted so far. Shards can differ widely, so each is measured by
itself. Within a shard, the scan meets blocks in random order.
"""

import asyncio
import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace

from dwd.base.bills import format_bill
from dwd.base.blocks import StoredBlock, compute_scanned_share
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, DwError, InvalidArgument, NotFound, Unavailable
from dwd.base.estimates import Speed, Work
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, BlockId, GroupId
from dwd.base.limits import BLOCK_BYTES, SMALL_BLOCK_BYTES
from dwd.base.policy import AUTO, CRITICALITIES, TIERS, Policy, tier_name
from dwd.base.settings.declaration import TIER
from dwd.base.units import counted, format_bytes
from dwd.blocks.healing.core.repair_time import (
    REENCODE_SPEED,
    ROWS_PER_SECOND,
    describe_move_time,
)
from dwd.blocks.healing.reencode import Reencoder, ReencodeResult, target_profile
from dwd.blocks.placement.core.choice import Choice, validate
from dwd.blocks.placement.core.classes import STORAGE_CLASSES
from dwd.blocks.placement.core.conversion import is_auto
from dwd.blocks.placement.core.profiles import Profile, parse_scheme, scheme_for
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.placement.policies import choose_for_layout, class_remote_tier, layout_domains
from dwd.blocks.placement.settings import AUTO_CONVERT
from dwd.blocks.placement.stored import count_tolerated_failures
from dwd.blocks.placement.topology import Topology
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetBucketPolicy
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.core.shard.commands import ReplaceBlock, UnsealBucket, UpdateBlock
from dwd.meta.core.shard.queries import FROM_THE_START, BucketBlocks, GetCounts, GetHoldings, Holding
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.jobs.kinds import JobKind, JobPlan, LeaseLost, RunningJob
from dwd.meta.jobs.time_left import TimeLeft, read_seconds_left
from dwd.meta.trash.buckets import is_owned_by_deleted_bucket
from dwd.meta.usage import iter_bucket_usage, usage_in
from dwd.runtime.pacing import TokenBucket

CALL_SECONDS = 20.0
BLOCK_SECONDS = 60.0
SCAN_ROWS = 256
"""The number of block metadata rows per page. A node that takes over the job may scan this many rows again."""
AT_ONCE = 2
"""How many blocks are re-encoded at once. Each keeps the block and its fragments in memory."""
SCANS = 3
"""A conversion usually scans the rows three times: to convert, to find nothing left, and to verify."""
PASSES_MAX = 16
UNREADABLE_SHOWN = 5

SET, TELL, STORE = "set the policy", "tell the shards", "store anew"  # stored text
ARGUMENTS = frozenset({"bucket", "profile", "tier", "criticality", "fallback", "convert"})
_FLAGS = {"yes": True, "no": False}


@frozen
class Walk:
    """The scan's position and counters. `changed` counts the blocks in this pass that did not match the policy."""

    group: int = 0
    after: str = ""
    passes: int = 0
    walked: int = 0
    changed: int = 0
    stored: int = 0
    stored_bytes: int = 0
    unreadable: tuple[str, ...] = ()
    unreadable_count: int = 0
    seconds_left: int | None = None

    @property
    def scanned_share(self) -> float:
        """The share of the present shard's rows that the scan has passed."""
        return compute_scanned_share(BlockId(bytes.fromhex(self.after)))

    def encode(self) -> bytes:
        fields = {name: value for name, value in asdict(self).items() if value is not None}
        return json.dumps(fields, separators=(",", ":")).encode()

    @classmethod
    def decode(cls, encoded: bytes) -> Walk:
        if not encoded:
            return cls()
        fields = json.loads(encoded)
        return cls(**{**fields, "unreadable": tuple(fields["unreadable"])})


class ProfileKind(JobKind):
    """Plans, runs and verifies the job that changes a bucket's erasure-coding profile.

    After a cancellation the new policy stays, all blocks remain readable, and the job can be started again.
    """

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
        self._reencoder, self._bytes_per_second = Reencoder(store), bytes_per_second
        self._bytes = TokenBucket(clock, rate=bytes_per_second, burst=max(bytes_per_second, BLOCK_BYTES))

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        row = await self._read_active_bucket(arguments.get("bucket", ""))
        layout, topology = self._topology.layout(), self._meta.view.topology()
        present = policy_of(row, topology)
        policy, convert = parse_policy_arguments(present, arguments)
        domains, tier = layout_domains(layout), TIER.effective_value(topology)
        before, after = choose_for_layout(present, layout, topology), validate(policy, domains, tier)
        total = 0
        for group in self._meta.holders(row.name) if convert else ():
            total += (await self._meta.read_group(group, GetCounts(), deadline=self._new_deadline())).blocks
        holdings = await self._read_holdings(row.name, *self._meta.holders(row.name))
        # The lines are part of the plan's hash, so the effect of an outage is an estimate.
        now = min((parse_scheme(held.profile).parity for held in holdings), default=before.profile.losses_survived)
        afterwards = (after.meanwhile or after.profile).losses_survived
        if holdings and not convert:
            afterwards = min(afterwards, now)
        estimates = [await self._describe_usage(row.name, total, holdings, after.profile)] if convert else []
        estimates += await self._describe_tier_bill(row.name) if convert else ()
        if (tolerated := count_tolerated_failures(holdings, self._topology)) is not None and tolerated < now:
            estimates.append(f"until they are repaired, some blocks tolerate {counted(tolerated, 'more failure')}")
        return JobPlan(
            steps=(SET, TELL, STORE) if convert else (SET, TELL),
            lines=(
                f"bucket {row.name}: change from {_summarize(row.policy, before)} to {_summarize(policy, after)}",
                *(f"  {reason}" for reason in after.reasons),
                f"storage overhead: {before.profile.overhead:.2f}x now, {after.profile.overhead:.2f}x afterwards",
                f"failures tolerated: {now} now, {afterwards} afterwards",
                "existing objects are re-encoded and stay readable" if convert else "existing objects are not changed",
            ),
            warnings=_list_warnings(before, after) + list_warnings(self._meta, row.name, policy, convert=convert),
            estimates=tuple(estimates),
            total=total,
            unit="blocks",
            details=json.dumps({"epoch": row.epoch}, separators=(",", ":")).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        """Runs the current step: sets the policy, notifies the shards, or re-encodes the blocks."""
        if job.step_name == SET:
            await self._set_policy(job)
        elif job.step_name == TELL:
            await self._notify_shards(job)
        else:
            await self._reencode_all(job)

    async def verify(self, job: RunningJob) -> None:
        """Scans the bucket once more to check that every block has the new profile.

        Blocks that arrived meanwhile are re-encoded, and Unavailable is raised so that the scan starts over. Raises
        Corrupt if blocks were unreadable.
        """
        if STORE not in job.plan.steps:
            return
        walk = await self._run_pass(job, Walk())
        if walk.changed:
            raise Unavailable(
                "bucket.profile_left",
                f"{counted(walk.changed, 'block was', 'blocks were')} added during the conversion; checking again",
            )
        if walk.unreadable_count:
            raise _unreadable_error(walk)

    async def _set_policy(self, job: RunningJob) -> None:
        row = await self._read_active_bucket(job.arguments["bucket"])
        policy, convert = parse_policy_arguments(row.policy, job.arguments)
        if is_auto(policy) and not convert:  # before the policy, which would start repair's conversions
            await disable_auto_convert(job)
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
            await reset_auto_convert(self._meta, job)

    async def _notify_shards(self, job: RunningJob) -> None:
        _ = await self._require_unchanged_policy(job)
        row = await self._read_active_bucket(job.arguments["bucket"])
        for group in self._meta.holders(row.name):
            await job.shard(group, UnsealBucket(bucket=row.name, bucket_epoch=row.epoch))
        job.conclude(f"new writes to bucket {row.name} use {_format_policy(row.policy)}")

    async def _require_unchanged_policy(self, job: RunningJob) -> Policy:
        """Returns the bucket's policy. Raises NotFound, or Conflict if the policy changed after this job set it."""
        row = await self._read_active_bucket(job.arguments["bucket"])
        if parse_policy_arguments(row.policy, job.arguments)[0] != row.policy:
            raise Conflict("bucket.policy_changed", f"the policy of bucket {row.name} was changed concurrently")
        return policy_of(row, self._meta.view.topology())

    async def _reencode_all(self, job: RunningJob) -> None:
        walk = Walk.decode(job.cursor)
        while True:
            walk = await self._run_pass(job, walk)
            if not walk.changed or walk.passes >= PASSES_MAX:
                break
            walk = replace(
                walk, group=0, after="", changed=0, passes=walk.passes + 1, unreadable=(), unreadable_count=0
            )
        job.conclude(f"re-encoded {counted(walk.stored, 'block', commas=True)} ({format_bytes(walk.stored_bytes)})")

    async def _run_pass(self, job: RunningJob, walk: Walk) -> Walk:
        """Scans and converts the bucket's blocks in all its shards, starting from the position saved in `walk`."""
        timer = await self._measure_pass(job, walk)
        for group in sorted(self._meta.holders(job.arguments["bucket"])):
            if group < walk.group:
                continue
            walk = walk if group == walk.group else replace(walk, group=group, after="")
            more = True
            while more:
                policy = await self._require_unchanged_policy(job)
                page, ahead, more = await self._read_page(job, walk)
                walk = await self._convert(job, ahead, page, policy)
                done = min(walk.walked, job.plan.total) if not walk.passes else job.plan.total
                share = walk.scanned_share if more else 1.0
                walk = replace(walk, seconds_left=timer.estimate_seconds(group, share, self._clock.monotonic()))
                await job.report(done=done, cursor=walk.encode())
        return walk

    async def _measure_pass(self, job: RunningJob, walk: Walk) -> ConversionTime:
        """Reads how much work each shard has left. Only the first scan expects to re-encode blocks."""
        bucket, policy = job.arguments["bucket"], await self._require_unchanged_policy(job)
        wanted = choose_for_layout(policy, self._topology.layout(), self._meta.view.topology()).profile
        scans_left = 0 if job.step_name != STORE else 1 if walk.passes else SCANS - 1
        shards: dict[GroupId, Work] = {}
        for group in (group for group in self._meta.holders(bucket) if group >= walk.group):
            rest, deadline = 1 - walk.scanned_share if group == walk.group else 1.0, self._new_deadline()
            counts = await self._meta.read_group(group, GetCounts(), deadline=deadline)
            shards[group] = build_scan_work(rest * counts.blocks)
            if scans_left == SCANS - 1:
                stored = sum(usage.stored for usage in await usage_in(self._meta, group, [bucket], deadline=deadline))
                shards[group] += estimate_outdated(await self._read_holdings(bucket, group), stored, wanted)
        share, later = walk.scanned_share if walk.group in shards else 0.0, build_scan_work(scans_left * job.plan.total)
        timer = ConversionTime(shards, later, share=share, bytes_per_second=self._bytes_per_second)
        _ = timer.estimate_seconds(min(shards, default=CONTROL_GROUP), share, self._clock.monotonic())
        return timer

    async def _read_page(self, job: RunningJob, walk: Walk) -> tuple[tuple[OwnedBlock, ...], Walk, bool]:
        after = BlockId(bytes.fromhex(walk.after)) if walk.after else FROM_THE_START
        query = BucketBlocks(bucket=job.arguments["bucket"], after=after, scan=SCAN_ROWS)
        answer = await self._meta.read_group(GroupId(walk.group), query, deadline=self._new_deadline())
        moved = replace(walk, after=answer.next_after.hex(), walked=walk.walked + answer.scanned)
        return answer.blocks, moved, answer.more

    async def _convert(self, job: RunningJob, walk: Walk, page: tuple[OwnedBlock, ...], policy: Policy) -> Walk:
        """Re-encodes the blocks that need it. Raises the first transient error after all were tried."""
        due = [owned for owned in page if not self._matches_policy(owned, policy)]
        semaphore = asyncio.Semaphore(AT_ONCE)
        errors: list[DwError] = []
        unreadable: list[str] = []
        stored_sizes: list[int] = []

        async def try_convert(owned: OwnedBlock) -> None:
            async with semaphore:
                if any(isinstance(error, LeaseLost) for error in errors):
                    return
                try:
                    if await self._convert_block(job, GroupId(walk.group), owned, policy):
                        stored_sizes.append(owned.stored.length)
                    await job.report()
                except Corrupt:
                    unreadable.append(owned.stored.block.hex())
                except DwError as error:
                    errors.insert(0 if isinstance(error, LeaseLost) else len(errors), error)

        async with asyncio.TaskGroup() as tasks:
            for owned in due:
                _ = tasks.create_task(try_convert(owned))
        if errors:
            raise errors[0]
        return replace(
            walk,
            changed=walk.changed + len(due) - len(unreadable),
            stored=walk.stored + len(stored_sizes),
            stored_bytes=walk.stored_bytes + sum(stored_sizes),
            unreadable=(*walk.unreadable, *unreadable)[:UNREADABLE_SHOWN],
            unreadable_count=walk.unreadable_count + len(unreadable),
        )

    async def _convert_block(self, job: RunningJob, group: GroupId, owned: OwnedBlock, policy: Policy) -> bool:
        """Makes one block match the policy. Returns whether the block was re-encoded."""
        old = owned.stored
        scheme, wanted = target_profile(self._store, owned, policy, self._meta.view.topology())
        if old.profile == scheme.scheme:
            return await self._update_row(job, group, old, replace(old, wanted=wanted))
        pause = self._bytes.take(old.length)
        while pause:
            await job.wait(pause)
            pause = self._bytes.take(old.length)

        async def commit(before: StoredBlock, after: StoredBlock) -> None:
            await job.shard(group, ReplaceBlock(old=before, new=after))

        deadline = self._clock.monotonic() + BLOCK_SECONDS
        return (
            await self._reencoder.reencode(owned, scheme, commit, wanted=wanted, deadline=deadline)
            is ReencodeResult.STORED
        )

    async def _update_row(self, job: RunningJob, group: GroupId, old: StoredBlock, new: StoredBlock) -> bool:
        """Updates the metadata of a correctly encoded block. Always returns False, meaning "not re-encoded"."""
        try:
            await job.shard(group, UpdateBlock(old=old, new=new))
        except LeaseLost:
            raise
        except NotFound, Conflict:
            return False  # deleted, or repaired: the next pass finds it
        return False

    def _matches_policy(self, owned: OwnedBlock, policy: Policy) -> bool:
        if is_owned_by_deleted_bucket(self._meta.view, owned):
            return True
        scheme, wanted = target_profile(self._store, owned, policy, self._meta.view.topology())
        return (owned.stored.profile, owned.stored.wanted) == (scheme.scheme, wanted)

    async def _read_active_bucket(self, name: str) -> BucketRow:
        """Reads the bucket from the control group. Raises NotFound, or Conflict while it is being deleted."""
        row = (await self._meta.read(GetBucket(name=name), deadline=self._new_deadline())).bucket
        if row is None:
            raise NotFound("objects.no_such_bucket", f"bucket {name[:64]!r} not found")
        if row.state is not BucketState.ACTIVE:
            raise Conflict("meta.bucket_sealed", f"bucket {name} is being deleted")
        return row

    async def _read_holdings(self, bucket: str, *groups: GroupId, with_remote: bool = False) -> list[Holding]:
        holdings: list[Holding] = []
        for group in groups:
            holdings += (
                await self._meta.read_group(group, GetHoldings(bucket=bucket), deadline=self._new_deadline())
            ).holdings
        return [held for held in holdings if with_remote or not is_remote_tier(held.profile)]

    async def _describe_tier_bill(self, bucket: str) -> tuple[str, ...]:
        """Bounds the traffic with remote tiers. Shards do not count blocks by storage class, so each may move."""
        tiers = {class_remote_tier(name, self._meta.view.topology()) for name in STORAGE_CLASSES} - {""}
        holdings = await self._read_holdings(bucket, *self._meta.holders(bucket), with_remote=True)
        writes = sum(held.blocks for held in holdings if tiers and not is_remote_tier(held.profile))
        reads = sum(held.blocks for held in holdings if is_remote_tier(held.profile) and held.profile not in tiers)
        if not (writes or reads):
            return ()
        usage = iter_bucket_usage(self._meta, [bucket], deadline=self._new_deadline())
        stored = sum([held.stored async for held in usage])
        sent, fetched = min(stored, writes * BLOCK_BYTES), min(stored, reads * BLOCK_BYTES)
        bill = format_bill(writes=writes, reads=reads, sent=sent, fetched=fetched, bound="up to")
        return (f"to move blocks to and from remote tiers, their servers bill {bill}",)

    async def _describe_usage(self, bucket: str, rows: int, holdings: Sequence[Holding], wanted: Profile) -> str:
        """Describes the bucket's data, and the time to scan `rows` and to re-encode the blocks."""
        objects = stored = 0
        async for held in iter_bucket_usage(self._meta, [bucket], deadline=self._new_deadline()):
            objects, stored = objects + held.objects, stored + held.stored
        to_scan = counted(rows, "block row", commas=True)
        usage = f"{counted(objects, 'object', commas=True)}, {format_bytes(stored)} in blocks; {to_scan} to scan"
        outdated = estimate_outdated(holdings, stored, wanted)
        seconds = REENCODE_SPEED.estimate_seconds(outdated) + SCANS * rows / ROWS_PER_SECOND
        return f"{usage}; {describe_move_time(seconds)}" if outdated.objects else usage

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def parse_policy_arguments(policy: Policy, arguments: Mapping[str, str]) -> tuple[Policy, bool]:
    """Returns `policy` updated from `arguments`, and whether to re-encode existing blocks. Raises InvalidArgument."""
    unknown = set(arguments) - ARGUMENTS
    if unknown:
        raise InvalidArgument("bucket.arguments", f"bucket.profile does not accept {', '.join(sorted(unknown))}")
    tier, criticality = arguments.get("tier", ""), arguments.get("criticality", "")
    fallback, convert = arguments.get("fallback", ""), arguments.get("convert", "yes")
    for value, names, name in (
        (tier, TIERS, "tier"),
        (criticality, CRITICALITIES, "criticality"),
        (fallback, _FLAGS, "fallback"),
        (convert, _FLAGS, "convert"),
    ):
        if value and value not in names:
            raise InvalidArgument("bucket.arguments", f"{name} must be one of {', '.join(names)}, not {value[:40]!r}")
    requested = replace(
        policy,
        profile=arguments.get("profile") or policy.profile,
        tier=TIERS[tier] if tier else policy.tier,
        criticality=CRITICALITIES[criticality] if criticality else policy.criticality,
        allow_fallback=_FLAGS[fallback] if fallback else policy.allow_fallback,
    )
    return requested, _FLAGS[convert or "yes"]


def list_warnings(meta: MetaClient, bucket: str, policy: Policy, *, convert: bool) -> tuple[str, ...]:
    """Returns a warning to show the operator if the job will change the bucket's auto-convert setting."""
    if is_auto(policy) and not convert:
        return (f"the bucket's {AUTO_CONVERT.name} is turned off: stored objects gain no protection from new devices",)
    if is_auto(policy) and _is_auto_convert_off(meta, bucket):
        return (f"the bucket's {AUTO_CONVERT.name} returns from off to the cluster's value",)
    return ()


async def disable_auto_convert(job: RunningJob) -> None:
    await _write_setting(job, "off")


async def reset_auto_convert(meta: MetaClient, job: RunningJob) -> None:
    """Returns the bucket's auto-convert setting to the cluster's value, if the bucket has it turned off."""
    if _is_auto_convert_off(meta, job.arguments["bucket"]):
        await _write_setting(job, "")


class ConversionTime:
    """Follows one scan. `shards` holds the work that each shard has left, and `later` that of the further scans.

    The scan resumes at `share` of its first shard. `bytes_per_second` is the job's rate limit.
    """

    def __init__(self, shards: Mapping[GroupId, Work], later: Work, *, share: float, bytes_per_second: float) -> None:
        self._shards, self._later = shards, later
        self._start = min(shards, default=0), share
        rate = min(REENCODE_SPEED.bytes_per_second, bytes_per_second or REENCODE_SPEED.bytes_per_second)
        self._time_left = TimeLeft(Speed(objects_per_second=REENCODE_SPEED.objects_per_second, bytes_per_second=rate))

    def estimate_seconds(self, group: GroupId, share: float, now: float) -> int | None:
        """Records that the scan has passed `share` of this shard. Returns None until a speed has been measured."""
        first, first_share = self._start
        at_start = 1 - first_share if group == first else 1.0
        rest, here = (1 - share) / at_start if at_start else 0.0, self._shards.get(group, Work())
        left = sum((work for number, work in self._shards.items() if number > group), self._later)
        left += Work(objects=here.objects * rest, bytes=here.bytes * rest)
        seconds = read_seconds_left(self._time_left.build_cursor(left, now))
        return None if seconds is None else int(seconds)


def estimate_outdated(holdings: Sequence[Holding], stored_bytes: int, wanted: Profile) -> Work:
    """Returns about how much must be re-encoded. Small blocks that are already replicas stay as they are."""
    small, large_max = scheme_for(wanted, 0).scheme, stored_bytes // SMALL_BLOCK_BYTES
    outdated = (held for held in holdings if held.profile != wanted.scheme)
    blocks = sum(min(held.blocks, large_max) if held.profile == small else held.blocks for held in outdated)
    converted = sum(held.blocks for held in holdings if held.profile == wanted.scheme)
    return Work(objects=blocks, bytes=stored_bytes * blocks / (blocks + converted) if blocks else 0)


def build_scan_work(rows: float) -> Work:
    """Returns the re-encoding work that takes as long as scanning so many rows."""
    return Work(objects=rows * REENCODE_SPEED.objects_per_second / ROWS_PER_SECOND)


def _format_policy(policy: Policy) -> str:
    words = [policy.profile or AUTO]
    if policy.profile in {"", AUTO}:
        words += [f"tier {tier_name(policy.tier)}"] if policy.tier else []
        words += [f"criticality {policy.criticality.name.lower()}"]
    return ", ".join(words) + (", with fallback" if policy.allow_fallback else "")


def _summarize(policy: Policy, choice: Choice) -> str:
    words = _format_policy(policy)
    return words if choice.profile.scheme == policy.profile else f"{words} ({choice.profile.scheme})"


def _list_warnings(before: Choice, after: Choice) -> tuple[str, ...]:
    warnings = []
    if after.profile.losses_survived < before.profile.losses_survived:
        warnings.append("the new profile tolerates fewer failures")
    if after.shortfall:
        warnings.append(
            f"{after.profile.name} {after.shortfall}: blocks are written with a weaker profile and upgraded later"
        )
    if not after.profile.parity:
        warnings.append("losing one device causes data loss")
    return tuple(warnings)


def _unreadable_error(walk: Walk) -> Corrupt:
    ids = ", ".join(walk.unreadable)
    return Corrupt(
        "bucket.blocks_unreadable",
        f"{counted(walk.unreadable_count, 'unreadable block was', 'unreadable blocks were')} not converted: {ids}",
        hint="bring the devices back online, or check `dwctl heal damaged`; then start the job again",
    )


def _is_auto_convert_off(meta: MetaClient, bucket: str) -> bool:
    return meta.view.topology().setting(AUTO_CONVERT.key(bucket=bucket)) == "off"


async def _write_setting(job: RunningJob, value: str) -> None:
    edit = SettingEdit(key=AUTO_CONVERT.key(bucket=job.arguments["bucket"]), value=value)
    await job.control(ChangeSettings(edits=(edit,), by="bucket.profile"))
