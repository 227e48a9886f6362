"""The `cluster.verify` job asks the devices whether every expected fragment exists.

Missing and corrupt fragments are reported to repair immediately. The job's saved cursor holds both the next page's
position and the counts so far. Another node can therefore resume the job without counting anything twice.
"""

import dataclasses
import json
from collections.abc import Mapping
from dataclasses import replace

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, GroupId
from dwd.base.units import counted
from dwd.blocks.healing.recount import BlockState, FragmentState, Recount
from dwd.blocks.reports import Reports
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import FROM_THE_START, BlockPage, GetCounts
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob

PAGE = 256
PAGE_SECONDS = 60.0
PLACEMENT_MAX = 0xFFFF
PAGES = "pages"
YES, NO = "yes", "no"


@frozen
class VerifyProgress:
    """The job's counts so far, and its position.

    The job resumes in shard `group`, past the block `after`. `group` is 0 before the first shard is scanned.
    """

    group: int = 0
    after: str = ""
    blocks_done: int = 0
    fragments_expected: int = 0
    fragments_found: int = 0
    fragments_bad: int = 0
    blocks_degraded: int = 0
    blocks_unreadable: int = 0
    blocks_unknown: int = 0

    def encode(self) -> bytes:
        return json.dumps(dataclasses.asdict(self), separators=(",", ":")).encode()

    @classmethod
    def decode(cls, encoded: bytes) -> VerifyProgress:
        return cls(**json.loads(encoded)) if encoded else cls()

    def to_result_json(self) -> str:
        """Returns the counts as JSON, for `JobInfo.result`."""
        counts = dataclasses.asdict(self) | {"blocks_total": self.blocks_done, "finished": True}
        del counts["group"], counts["after"]
        return json.dumps(counts, separators=(",", ":"))

    def count(self, state: BlockState) -> VerifyProgress:
        """Returns a copy with one more block added to the counts."""
        kinds = [kind for _, kind in state.fragments]
        has_unreachable = kinds.count(FragmentState.AWAY) > state.given_up
        return replace(
            self,
            blocks_done=self.blocks_done + 1,
            fragments_expected=self.fragments_expected + len(kinds),
            fragments_found=self.fragments_found + kinds.count(FragmentState.SOUND),
            fragments_bad=self.fragments_bad + kinds.count(FragmentState.BAD),
            blocks_degraded=self.blocks_degraded + (not state.is_fully_redundant),
            blocks_unreadable=self.blocks_unreadable + (state.spare_fragments < 0 and not has_unreachable),
            blocks_unknown=self.blocks_unknown + has_unreachable,
        )


class VerifyKind(JobKind):
    """The `cluster.verify` job, which checks every block's fragments in a single step."""

    name = "cluster.verify"

    def __init__(self, *, meta: MetaClient, recount: Recount, found: Reports, clock: Clock) -> None:
        self._meta = meta
        self._recount = recount
        self._found = found
        self._clock = clock

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        if set(arguments) - {PAGES} or arguments.get(PAGES, NO) not in {YES, NO}:
            raise InvalidArgument("verify.arguments", f"cluster.verify accepts {PAGES}={YES} or {PAGES}={NO}")
        deadline = self._clock.monotonic() + PAGE_SECONDS
        blocks = 0
        for group in self._meta.shards():
            blocks += (await self._meta.read_group(group, GetCounts(), deadline=deadline)).blocks
        checked = (
            "read and verify every fragment" if arguments.get(PAGES) == YES else "check the presence of every fragment"
        )
        return JobPlan(
            steps=("count",),
            lines=(f"{checked} on every device; missing or bad fragments are queued for repair",),
            estimates=(counted(blocks, "block", commas=True),),
            total=blocks,
            unit="blocks",
        )

    async def run(self, job: RunningJob) -> None:
        """Checks the fragments of every shard's blocks, resuming from the job's cursor."""
        tally = VerifyProgress.decode(job.cursor)
        verify = job.arguments.get(PAGES) == YES
        for group in sorted(self._meta.shards()):
            if group < tally.group:
                continue
            tally = tally if group == tally.group else replace(tally, group=group, after="")
            tally = await self._count_shard(job, group, tally, verify=verify)
        job.conclude(tally.to_result_json())
        await job.report(done=tally.blocks_done, total=tally.blocks_done, cursor=tally.encode())

    async def _count_shard(
        self, job: RunningJob, group: GroupId, tally: VerifyProgress, *, verify: bool
    ) -> VerifyProgress:
        after, more = BlockId(bytes.fromhex(tally.after)) or FROM_THE_START, True
        while more:
            deadline = self._clock.monotonic() + PAGE_SECONDS
            page = await self._meta.read_group(
                group, BlockPage(first=0, last=PLACEMENT_MAX, after=after, limit=PAGE), deadline=deadline
            )
            rows = [owned.stored for owned in page.blocks]
            states = await self._recount.fetch_block_states(rows, verify=verify, deadline=deadline)
            for owned, state in zip(page.blocks, states, strict=True):
                tally = tally.count(state)
                self._report_damage(owned, state)
            more = page.more and bool(rows)
            after = rows[-1].block if rows else after
            tally = replace(tally, after=after.hex())
            await job.report(done=tally.blocks_done, cursor=tally.encode())
        return tally

    def _report_damage(self, owned: OwnedBlock, state: BlockState) -> None:
        for index, (device, kind) in enumerate(state.fragments):
            if device is not None and kind in {FragmentState.BAD, FragmentState.MISSING}:
                owner = Owner(bucket=owned.bucket, key=owned.key)
                self._found.add(owned.stored, owner, index, f"recount_{kind.value}")
