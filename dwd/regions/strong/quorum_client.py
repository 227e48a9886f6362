"""Sends a request to several regions, including the local one, and returns as soon as enough have answered."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, Unavailable
from dwd.base.ids import GroupId
from dwd.base.regions import Federation, Region
from dwd.base.strong_buckets import Pact
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.strong.commands import GetPactMarks, MarkPact
from dwd.meta.core.shard.strong.rows import PactMark, PactMarks
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.strong.core import bucket_config
from dwd.runtime.concurrency import first_error

ASK_SECONDS = 8.0
UNFOUNDED = (
    "the region's disks predate the bucket's strong consistency, and its objects differ from those in the "
    "bucket's other regions"
)


class QuorumClient:
    """Calls the regions that vote on a strongly consistent bucket, and remembers which of them answer first."""

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._view, self._links, self._clock = meta, meta.view, links, clock
        self._recounts: dict[int, int] = {}
        """For each strong bucket, the log index of the last known request to discard collected Paxos replies.

        A voter makes that request when it may have forgotten its votes. The dict is keyed by the bucket's config ID
        (`Pact.era`). A bucket has an entry only once this region has the objects from before the bucket became strong.
        """
        self._handlers: dict[type[Any], Callable[[Region, Any], Awaitable[Any]]] = {}
        self._answered_at: dict[int, float] = {}
        """The last time at which each region was among the first to answer."""

    def serve[R: Ask[Any]](self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        """Registers the handler for a request type, for both remote and local requests."""
        self._handlers[kind] = handler
        self._links.serve(kind, handler)

    def federation(self) -> Federation:
        """Returns the federation as this node knows it. Raises Unavailable."""
        federation = self._view.federation()
        if federation is None:
            raise Unavailable("federation.none", "this node is not part of a federation yet")
        return federation

    def new_deadline(self) -> float:
        """Returns the deadline for one request to a region or a shard."""
        return self._clock.monotonic() + ASK_SECONDS

    async def ask[A](self, request: Ask[A], region: Region) -> A:
        """Returns the region's answer. Raises as `Links.ask` does."""
        if region.number != self.federation().own.number:
            return await self._links.ask(region, request, deadline=self.new_deadline())
        answer: A = await self._handlers[type(request)](region, request)
        return answer

    def other_holders(self, pact: Pact) -> list[Region]:
        """Returns the other regions that store the bucket, starting with the one that answered most recently."""
        others = [region for region in self.federation().other_regions() if region.number in pact.holders]
        return sorted(others, key=lambda region: -self._answered_at.get(region.number, 0.0))

    def first_shard(self, pact: Pact) -> GroupId:
        """Returns the bucket's first metadata shard, which stores this region's recovery markers (`PactMarks`).

        The markers record, for example, that this region has the bucket's initial objects, or must discard the Paxos
        replies that it has collected.
        """
        return self._view.group_of(pact.bucket, "")

    async def set_marker(self, pact: Pact, mark: PactMark) -> int:
        """Stores one of the bucket's recovery markers in this region, and returns the command's log index."""
        command = MarkPact(bucket=pact.bucket, era=pact.era, mark=mark)
        return (await self._meta.shard(self.first_shard(pact), command, deadline=self.new_deadline())).index

    async def read_markers(self, pact: Pact) -> PactMarks:
        """Reads the bucket's recovery markers in this region, linearizably."""
        query = GetPactMarks(bucket=pact.bucket, era=pact.era)
        return await self._meta.read_key(pact.bucket, "", query, deadline=self.new_deadline())

    async def has_initial_data(self, pact: Pact) -> bool:
        """Returns whether this region has the objects from before the bucket became strongly consistent.

        Those objects have no Paxos votes.
        """
        if pact.era not in self._recounts and (marks := await self.read_markers(pact)).founded:
            eras = {config.era for config in self.federation().charter.pacts}
            self._recounts = {era: mark for era, mark in self._recounts.items() if era in eras}
            self._recounts[pact.era] = marks.recount
        return pact.era in self._recounts

    async def require_initial_data(self, pact: Pact) -> None:
        """Raises Unavailable geo.relearning if this region lacks the objects from before the bucket became strong."""
        if not await self.has_initial_data(pact):
            raise Unavailable("geo.relearning", UNFOUNDED, hint="use another region; see `dwctl geo consistency`")

    async def ask_majority[A](self, pact: Pact, request: Ask[A], *, deadline: float) -> list[A]:
        """Sends the request to all voters, and returns the answers as soon as a majority has replied.

        The request is repeated if a voter began to recover lost votes in the meantime, because that voter may have
        forgotten its answer. Raises Unavailable geo.no_quorum or geo.relearning.
        """
        while True:
            await self.require_initial_data(pact)
            before = self._recounts[pact.era]
            answers = await self._collect_majority(pact, request, deadline)
            after = self._recounts[pact.era] = (await self.read_markers(pact)).recount
            if after == before:
                return answers

    async def _collect_majority[A](self, pact: Pact, request: Ask[A], deadline: float) -> list[A]:
        charter = self.federation().charter
        needed, voters = bucket_config.quorum(charter, pact), bucket_config.voters(charter, pact)
        answers, why = await self.run_until_quorum(needed, voters, partial(self.ask, request), deadline=deadline)
        if len(answers) < max(needed, 1):
            raise Unavailable(
                "geo.no_quorum",
                (
                    f"bucket {pact.bucket} is strong and needs {needed} of {len(pact.voters)} regions, but only "
                    f"{len(answers)} responded ({why})"
                ),
                hint=(
                    "use a region in the majority, or set the header `x-dwd-consistency: local` to read possibly "
                    "stale data"
                ),
            )
        return answers

    async def run_until_quorum[A](
        self,
        needed: int,
        regions: Sequence[Region],
        act: Callable[[Region], Awaitable[A]],
        *,
        head_start_seconds: float = 0.0,
        deadline: float,
    ) -> tuple[list[A], str]:
        """Runs `act` until it succeeds for `needed` regions.

        Returns the results, possibly fewer, and the reasons for the failures. With `head_start_seconds`, the next
        region is tried only after that delay, or when the previous one finishes.
        """
        answers: list[A] = []
        missing = {region.name: "timed out" for region in regions}
        tasks: list[asyncio.Task[None]] = []

        async def run_for_region(region: Region) -> None:
            try:
                answers.append(await act(region))
            except InvariantViolation:
                raise
            except DwError as error:
                missing[region.name] = error.message
                return
            del missing[region.name]
            self._answered_at[region.number] = self._clock.monotonic()
            if len(answers) >= needed:
                for task in tasks:
                    task.cancel()

        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(deadline - self._clock.monotonic()), asyncio.TaskGroup() as group:
                    for region in regions:
                        if tasks and head_start_seconds:
                            await asyncio.wait(tasks[-1:], timeout=head_start_seconds)
                        if len(answers) < needed:
                            tasks.append(group.create_task(run_for_region(region)))
        except BaseExceptionGroup as failures:
            raise first_error(failures) from failures
        return answers, "; ".join(f"{name}: {why}" for name, why in missing.items()) or "the other regions were removed"
