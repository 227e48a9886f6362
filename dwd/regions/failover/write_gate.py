"""Blocks or allows writes to metadata shards according to the federation config, and reports the replication backlog.

Each shard has a write gate, which rejects writes while the region is closed to clients.

Invariant: no write commits after a closed region has reported its backlog, even through a node that does not yet know
that the region is closed. The command that closes a gate goes through the shard's Raft log, so the shard rejects all
later writes. The backlog is read only after that command has committed in every shard.
"""

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, Unavailable
from dwd.base.ids import GroupId
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.meta.client import MetaClient
from dwd.meta.core.control.replication.accounts import LIVE
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.shard.replication.commands import SetWriteGate
from dwd.regions.accounts.sender import AccountSender
from dwd.regions.failover.core.reports import total_backlog
from dwd.regions.failover.messages import AskStanding, RegionStanding
from dwd.regions.membership.config_paxos import ConfigPaxos
from dwd.regions.membership.ports import Links
from dwd.regions.replication.lag import read_backlogs, read_high_watermark
from dwd.regions.replication.object_replicator import awaited_count
from dwd.regions.replication.rollback.watermarks import Watermarks
from dwd.regions.replication.shard_config import buckets_only_in, find_buckets_only_in
from dwd.regions.replication.throttle import Throttle
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.worker import Progress

STANDING_SECONDS = 10.0
SHARDS_AT_ONCE = 16
BUCKETS_NAMED_MAX = 10


class WriteGate:
    """A `Worker` that updates the write gates of the shards that this node leads.

    On every node, it also answers requests for this region's replication status (`AskStanding`).
    """

    name = "failover.gate"
    idle_seconds = 2.0

    def __init__(
        self,
        *,
        meta: MetaClient,
        links: Links,
        paxos: ConfigPaxos,
        accounts: AccountSender,
        throttle: Throttle,
        disks: Watermarks,
        clock: Clock,
    ) -> None:
        self._meta = meta
        self._links = links
        self._paxos = paxos
        self._accounts = accounts
        self._throttle = throttle
        self._disks = disks
        self._clock = clock
        self._applied_revisions: dict[GroupId, int] = {}
        """The latest config revision that each shard is known to have applied."""
        links.serve(AskStanding, self._report_status)

    async def work(self) -> Progress:
        """Updates the write gates of the shards that this node leads."""
        federation = self._meta.view.federation()
        if federation is not None:
            await self._update_gates(federation, [group for group in self._meta.shards() if self._meta.leads(group)])
        return Progress.IDLE

    async def fetch_status(
        self,
        charter: FederationConfig,
        region: Region,
        *towards: Region,
        mark: int = 0,
        without_parked: bool = False,
        without_accounts: bool = False,
    ) -> RegionStanding:
        """Returns a region's replication status; see `AskStanding`. The region may be the local one.

        Raises whatever `Links.ask` raises.
        """
        request = AskStanding(
            charter=encode_charter(charter),
            towards=tuple(target.number for target in towards),
            mark=mark,
            without_parked=without_parked,
            without_accounts=without_accounts,
        )
        return await self._request_status(region, request)

    async def why_behind(self, charter: FederationConfig, region: Region, source: Region) -> str:
        """Checks whether `region` lacks changes from `source` because it restarted on rolled-back disks.

        Returns a description of the problem, or an empty string. The source's backlog does not show such changes,
        because the region acknowledged them before it lost them. Raises whatever `Links.ask` raises.
        """
        request = AskStanding(
            charter=encode_charter(charter), towards=(source.number,), without_accounts=True, check_disks=True
        )
        try:
            await self._request_status(region, request)
        except Unavailable as error:
            if error.code != "geo.old_disks":
                raise
            return error.message
        return ""

    async def find_pending_senders(self, bucket: str, mark: int) -> list[str]:
        """Returns the bucket's other regions that do not answer, or still have changes to send here.

        Only changes up to the timestamp `mark` count. If it is 0, all changes count.
        """
        if (federation := self._meta.view.federation()) is None:
            return []
        charter, own, pending = encode_charter(federation.charter), federation.own.number, list[str]()
        request = AskStanding(charter=charter, towards=(own,), mark=mark, without_accounts=True, bucket=bucket)

        async def check_peer(peer: Region) -> None:
            try:
                if (await self._request_status(peer, request)).is_caught_up:
                    return
            except InvariantViolation:
                raise
            except DwError:
                pass  # a region that refuses has proven as little as a silent one
            pending.append(peer.name)

        if peers := list(filter(self._meta.view.replication(bucket).is_stored_in, federation.peers())):
            await for_each_concurrent(peers, check_peer, at_once=len(peers))
        return sorted(pending)

    async def apply_config(self, charter: bytes, teller: Region) -> Federation:
        """Stores the encoded federation config that the region `teller` sent, and updates every shard's write gate.

        If a newer config is already known, that config is applied instead. Returns the federation that was applied.
        """
        await self._paxos.learn(charter, teller=teller, deadline=self._new_deadline())
        federation = await self._paxos.read_federation(deadline=self._new_deadline())
        await self._update_gates(federation, list(self._meta.shards()))
        return federation

    async def _request_status(self, region: Region, request: AskStanding) -> RegionStanding:
        federation = self._meta.view.federation()
        if federation is not None and federation.own.number == region.number:
            return await self._report_status(region, request)
        return await self._links.ask(region, request, deadline=self._new_deadline())

    async def _report_status(self, asker: Region, request: AskStanding) -> RegionStanding:
        deadline = self._new_deadline()
        federation = await self.apply_config(request.charter, asker)
        towards = [federation.charter.region_by_number(number) for number in request.towards]
        mark = request.mark or await read_high_watermark(self._meta, deadline=deadline)
        is_recorded = awaited_count(self._meta.view) is not None  # as the failover's loss, for good
        all_backlogs = await read_backlogs(
            self._meta,
            bucket=request.bucket,
            without_parked=request.without_parked,
            exact=is_recorded,
            deadline=deadline,
        )
        pending = [
            entry for entry in all_backlogs if entry.region in request.towards and (not mark or entry.oldest <= mark)
        ]
        if request.check_disks:
            for peer in towards:
                await self._disks.require_current(peer, deadline=deadline)
        unsettled = (await self._meta.read(SumAccounts(), deadline=deadline)).unsettled
        if request.without_parked:
            names = {account.name for account in unsettled}
            pending = [backlog for backlog in pending if backlog.bucket not in names]
        compared = [] if request.without_accounts else towards
        equal = [await self._accounts.has_same_accounts(region, deadline=deadline) for region in compared]
        view = self._meta.view
        if request.bucket:
            stranded = buckets_only_in(view, federation.own, but_not=towards, among=[request.bucket])
        else:
            stranded = await find_buckets_only_in(view, federation.own, but_not=towards)
        clashing = sorted({row.name for row in unsettled if row.notes.values(LIVE) and view.shared_bucket_id(row.name)})
        return RegionStanding(
            mark=mark,
            arrears=total_backlog(pending, self._clock.unix_ms()),
            accounts_differ=not all(equal),
            stranded=_list_visible_buckets(stranded, asker),
            clashing=_list_visible_buckets(clashing, asker),
            bytes_per_second=min(filter(None, map(self._throttle.limit, request.towards)), default=0),
        )

    async def _update_gates(self, federation: Federation, groups: list[GroupId]) -> None:
        """Sends the current write gate to the shards that are not known to have applied the current config revision.

        Even a revision that changes nothing is sent, because it supersedes older commands still in flight.
        """
        revision = federation.charter.revision

        async def set_gate(group: GroupId) -> None:
            command = SetWriteGate(
                revision=revision, refusal=federation.explain_write_refusal(), pacts=federation.charter.pacts
            )
            await self._meta.shard(group, command, deadline=self._new_deadline())
            self._applied_revisions[group] = revision

        if behind := [group for group in groups if self._applied_revisions.get(group, 0) < revision]:
            await for_each_concurrent(behind, set_gate, at_once=SHARDS_AT_ONCE)

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + STANDING_SECONDS


def _list_visible_buckets(buckets: list[str], asker: Region) -> tuple[str, ...]:
    return ("(names are hidden from a witness)",) if buckets and asker.witness else tuple(buckets[:BUCKETS_NAMED_MAX])
