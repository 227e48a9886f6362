"""Turns a bucket's strong consistency on and off.

The federation config records the progress, so any node can continue the change. Below, a holder is a region that stores
the bucket, and a plain write is a write without a Paxos vote.

Invariants:
* Strong consistency becomes active only after every shard of every region refuses plain writes. All earlier plain
  writes must have reached all holders, and the holders' Merkle trees must be equal. So all holders start from the same
  objects.
* Before activation, each region sends the holders a new watermark (progress counter). If the region later restarts on
  older disks, which would accept plain writes, the holders detect the rollback from that counter.
* Strong consistency ends only after all voters refuse new writes, and every holder has applied all accepted writes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from dwd.base.errors import Conflict, InvalidArgument, Unavailable
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.base.replication import Replication
from dwd.base.strong_buckets import Pact, PactState, strong_unsupported_error
from dwd.base.units import counted
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.meta.core.shard.strong.rows import PactMark
from dwd.objects.context import Context
from dwd.objects.strong_settings import find_incompatible_setting
from dwd.regions.membership.config_paxos import ConfigPaxos
from dwd.regions.membership.ports import Links
from dwd.regions.replication import shard_config
from dwd.regions.replication.comparison import BucketDiff, Comparison
from dwd.regions.replication.lag import read_backlogs
from dwd.regions.replication.rollback.watermarks import Watermarks
from dwd.regions.replication.tree import Trees
from dwd.regions.strong.core import bucket_config
from dwd.regions.strong.messages import AskMemory, AskPactReadiness, PactReadiness
from dwd.regions.strong.quorum_client import QuorumClient
from dwd.regions.strong.reader import StrongReader
from dwd.regions.strong.vote_recovery import VoteRecovery

AGAIN_SECONDS = 0.2
COMPARE_SECONDS = 2.0
ROLL_CALL_SECONDS = 3.0


class Switch:
    """Enables and disables strong consistency for buckets.

    The callback `follow` takes an encoded federation config and the region that sent it. It returns once every local
    shard has applied that config, or a later one.
    """

    def __init__(
        self,
        *,
        context: Context,
        quorums: QuorumClient,
        links: Links,
        paxos: ConfigPaxos,
        reading: StrongReader,
        memory: VoteRecovery,
        watermarks: Watermarks,
        follow: Callable[[bytes, Region], Awaitable[Federation]],
    ) -> None:
        self._meta, self._clock, self._links = context.meta, context.clock, links
        self._quorums, self._paxos, self._reading, self._follow = quorums, paxos, reading, follow
        self._memory, self._watermarks = memory, watermarks
        quorums.serve(AskPactReadiness, self._report_readiness)

    async def turn_on(self, bucket: str, settings: Replication, *, deadline: float) -> None:
        """Starts enabling strong consistency for a bucket.

        Raises InvalidArgument, or Unavailable if a region is unreachable, since writes would then block.
        """
        charter, identity = self._quorums.federation().charter, self._meta.view.shared_bucket_id(bucket)
        if not identity:
            raise make_not_replicated_error(bucket)
        amend = partial(bucket_config.open_config, bucket=bucket, identity=identity, settings=settings)
        if amend(charter) != charter:
            pact = bucket_config.build_config(charter, bucket, identity, settings)
            if setting := find_incompatible_setting(charter, pact, self._meta.view.documents(bucket)):
                raise strong_unsupported_error(bucket, setting)
            await self._require_all_regions_reachable(charter, pact, deadline)
        await self._paxos.change(amend, deadline=deadline)

    async def turn_off(self, pact: Pact, *, deadline: float) -> None:
        """Starts disabling strong consistency for a bucket. Raises Unavailable if a voter is unreachable."""
        if pact.state is PactState.ACTIVE:
            await self._require_all_regions_reachable(self._quorums.federation().charter, pact, deadline)
        await self._paxos.change(
            partial(bucket_config.close_config, bucket=pact.bucket, identity=pact.identity), deadline=deadline
        )

    async def finish_transition(self, bucket: str, *, patience_seconds: float, deadline: float) -> str:
        """Continues enabling or disabling a bucket's strong consistency, retrying for up to `patience_seconds`.

        Returns what still blocks the change, or an empty string once it is complete.
        """
        limit = self._clock.monotonic() + patience_seconds
        while (pact := self._meta.view.get_strong_config(bucket)) and pact.state is not PactState.ACTIVE:
            if obstacle := await self.advance(pact, deadline=deadline):
                if self._clock.monotonic() >= limit:
                    return obstacle
                await asyncio.sleep(AGAIN_SECONDS)
        return ""

    async def advance(self, pact: Pact, *, deadline: float) -> str:
        """Completes the enabling or disabling of a bucket's strong consistency, if all regions are ready.

        Returns why it cannot, or an empty string on success.
        """
        if obstacle := await self.find_blocker(pact, deadline=deadline):
            return obstacle
        charter = await self._paxos.change(partial(bucket_config.advance_config, pact=pact), deadline=deadline)
        await self._poll_readiness(charter, pact, 0, deadline)  # so that writes are taken everywhere when this returns
        return ""

    async def find_blocker(self, pact: Pact, *, deadline: float) -> str:
        """Returns why strong consistency cannot finish turning on or off, or an empty string if it can.

        All regions first apply the bucket's config (`pact`) to their shards, which blocks writes. Only then is any
        region checked, so that no write can arrive after its check.
        """
        charter = self._quorums.federation().charter
        return await self._poll_readiness(charter, pact, 0, deadline) or await self._poll_readiness(
            charter, pact, pact.era, deadline
        )

    async def describe_absent_voters(self, pact: Pact, *, relearn_without: Sequence[str] = ()) -> str:
        """Describes the voters that cannot vote now, and why. Raises InvalidArgument.

        It also lets a voter that has lost its votes recover them without an answer from the `relearn_without` regions.
        """
        federation = self._quorums.federation()
        voters = bucket_config.voters(federation.charter, pact)
        without = tuple(region.number for region in voters if region.name in relearn_without)
        if len(without) < len(set(relearn_without)) or (without and federation.own.number not in pact.holders):
            names = ", ".join(region.name for region in voters)
            raise InvalidArgument(
                "geo.invalid_region",
                f"specify a voter ({names}), and run the command in a region that stores the bucket",
            )
        if federation.own.number not in pact.voters:
            return ""
        request = AskMemory(bucket=pact.bucket, era=pact.era, without=without)
        return await self._collect_blockers(request, voters, self._clock.monotonic() + ROLL_CALL_SECONDS)

    async def find_absent_voters(self, pact: Pact, voters: Sequence[Region], deadline: float) -> list[Region]:
        """Returns those of the voters that cannot vote now, or do not answer by the deadline."""

        async def check(region: Region) -> Region | None:
            answer = await self._quorums.ask(AskMemory(bucket=pact.bucket, era=pact.era), region)
            return None if answer.obstacle else region

        voting, _ = await self._quorums.run_until_quorum(len(voters), voters, check, deadline=deadline)
        return [region for region in voters if region not in voting]

    async def verify_initial_data(self, pact: Pact, *, deadline: float) -> None:
        """Verifies this region's copy of the bucket, if it was restored from before strong consistency was enabled.

        The region may serve the bucket again once its objects match those of the other regions.
        """
        if not await self._quorums.has_initial_data(pact):
            await self._reconcile_or_explain(self._quorums.federation(), pact, deadline)

    async def sync_strong_configs(self, peer: Region) -> None:
        """Learns the peer's configs of strong buckets, and applies them to every local shard.

        If strong consistency is still being enabled for a bucket, a majority of regions first confirms the config.
        """
        quorums = self._quorums
        await self._paxos.exchange_config(peer, quorums.federation().charter, deadline=quorums.new_deadline())
        if any(config.state is PactState.OPENING for config in quorums.federation().charter.pacts):
            await self._paxos.change(lambda charter: charter, deadline=quorums.new_deadline())
        await self._follow(encode_charter(quorums.federation().charter), peer)

    async def _require_all_regions_reachable(self, charter: FederationConfig, pact: Pact, deadline: float) -> None:
        if why := await self._poll_readiness(charter, pact, 0, deadline):
            raise Unavailable(
                "geo.no_quorum",
                f"turning `strong` on or off requires every region, but some are unreachable ({why})",
                hint="wait for them, or remove a permanently lost region with `dwctl region remove`",
            )

    async def _poll_readiness(self, charter: FederationConfig, pact: Pact, era: int, deadline: float) -> str:
        request = AskPactReadiness(charter=encode_charter(charter), era=era)
        # A region that held the bucket once may have writes that it has not sent.
        opening = pact.state is PactState.OPENING
        regions = [peer for peer in charter.members() if peer.number in pact.voters or (opening and not peer.witness)]
        return await self._collect_blockers(request, regions, deadline)

    async def _collect_blockers(
        self, request: AskPactReadiness | AskMemory, regions: list[Region], deadline: float
    ) -> str:
        async def require_ready(region: Region) -> None:
            if obstacle := (await self._quorums.ask(request, region)).obstacle:
                raise Conflict("geo.strong_changing", obstacle)

        ready, why = await self._quorums.run_until_quorum(len(regions), regions, require_ready, deadline=deadline)
        return "" if len(ready) == len(regions) else why

    async def _report_readiness(self, asking: Region, request: AskPactReadiness) -> PactReadiness:
        federation = await self._follow(request.charter, asking)
        pact = next((config for config in federation.charter.pacts if config.era == request.era), None)
        if pact is not None and pact.state is PactState.OPENING and federation.own.number in pact.voters:
            await self._memory.recover_votes(pact)  # there are no votes yet, but only the others can say so
        if pact is None or pact.state is PactState.ACTIVE or federation.own.witness:
            return PactReadiness(obstacle="")
        check = self._reconcile_or_explain if pact.state is PactState.OPENING else self._catch_up_or_explain
        obstacle = await check(federation, pact, self._quorums.new_deadline())
        if pact.state is PactState.OPENING and not obstacle:
            for holder in self._quorums.other_holders(pact):
                await self._watermarks.send_next(holder)
        return PactReadiness(obstacle=obstacle)

    async def _reconcile_or_explain(self, federation: Federation, pact: Pact, deadline: float) -> str:
        view, row = self._meta.view, self._meta.view.bucket(pact.bucket)
        if row is None or view.shared_bucket_id(pact.bucket) != pact.identity:
            return "it does not have the bucket yet" if federation.own.number in pact.holders else ""
        if setting := find_incompatible_setting(federation.charter, pact, view.documents(pact.bucket)):
            return f"its bucket settings require {setting}"
        wanted = shard_config.desired_replication(view, federation, row)
        for group in self._meta.holders(pact.bucket):
            share = (
                await shard_config.read_replication_states(self._meta, group, bucket=row.name, deadline=deadline)
            ).get(row.name)
            if share is None or share.adopting or not shard_config.matches_desired_state(share, wanted):
                return "it is still preparing the bucket for replication"
        lags = await read_backlogs(self._meta, bucket=pact.bucket, deadline=deadline)
        unsent = sum(lag.operations for lag in lags if lag.region in pact.holders)
        if unsent:
            return f"it has {counted(unsent, 'change')} to replicate; run `dwctl geo lag` there"
        return await self._sync_trees_or_explain(pact) if federation.own.number in pact.holders else ""

    async def _sync_trees_or_explain(self, pact: Pact) -> str:
        """Compares the bucket's Merkle tree with those of its other regions, and queues missing versions for resending.

        Returns a description if the trees differ, or an empty string. An empty replication backlog is not enough,
        because it does not show what a region lost after acknowledging it.
        """
        clock, trees = self._clock, Trees(self._meta, self._clock)
        for peer in self._quorums.other_holders(pact):
            diff = BucketDiff(bucket=pact.bucket, region=peer)
            comparison = Comparison(
                trees=trees, links=self._links, clock=clock, identity=pact.identity, mend=True, found=diff
            )
            await comparison.run(0, pause_at=clock.monotonic() + COMPARE_SECONDS)
            if diff.here != diff.there:
                return f"its objects differ from those in {peer.name}; see `dwctl geo consistency`"
        await self._quorums.set_marker(pact, PactMark.FOUNDED)
        return ""

    async def _catch_up_or_explain(self, federation: Federation, pact: Pact, deadline: float) -> str:
        for voter in bucket_config.voters(federation.charter, pact):
            _, clear = await self._reading.catch_up(pact, voter, "", deadline=deadline)
            if not clear:
                return "it is still fetching writes"
        return ""
