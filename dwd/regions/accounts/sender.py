"""Sends changed accounts (users, access keys and buckets) to every region that stores objects, revocations first.

The sender remembers only in memory how far it has sent to each region. That is safe because regions also compare
digests of all their accounts. After a leader change, the new leader resends nothing to a region whose digest is equal.
The sender resends everything if the digests keep differing, for example after a region restarts on rolled-back disks.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, PermissionDenied
from dwd.base.ids import CONTROL_GROUP, RegionId, Stamp
from dwd.base.regions import Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.replication.commands import Account, ListAccounts, SumAccounts
from dwd.meta.core.control.replication.record_accounts import is_record
from dwd.net.keys.access_keys import PURPOSE, decrypt_secret
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.rewrap import RECORD_PURPOSE
from dwd.regions.accounts.messages import (
    RECORD_SECRET_ENCODING,
    AccountsPage,
    AskAccounts,
    OfferAccounts,
    OfferedAccount,
)
from dwd.regions.membership.ports import Links
from dwd.runtime.delivery import Destination, start_rounds
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

ASK_SECONDS = 30.0
RETRY_SECONDS = 1.0
COMPARE_SECONDS = 15.0
DIFFERENCES_MAX = 3
"""How many comparisons in a row must find the same pair of unequal digests before all accounts are resent."""

_log = structlog.get_logger("dwd.accounts")


@dataclass(slots=True)
class _Follower(Destination):
    """The replication state of one region. `cursors[True]` tracks revocations, and `cursors[False]` the rest."""

    cursors: dict[bool, Stamp] = field(default_factory=dict)
    digests: tuple[bytes, bytes] = (b"", b"")
    differences: int = 0


class AccountSender:
    """The `Worker` that sends account changes to other regions. It runs on the leader of the control Raft group.

    The callback `wake` requests that `work` be called soon.
    """

    name = "accounts.send"
    idle_seconds = RETRY_SECONDS

    def __init__(
        self, *, meta: MetaClient, links: Links, ring: Keyring, clock: Clock, tasks: Tasks, wake: Callable[[], None]
    ) -> None:
        self._meta = meta
        self._links = links
        self._secrets = ring.for_purpose(PURPOSE)
        self._record_secrets = ring.for_purpose(RECORD_PURPOSE)
        self._clock = clock
        self._tasks = tasks
        self._wake = wake
        self._followers: dict[RegionId, _Follower] = {}
        links.serve(AskAccounts, self._serve_accounts_page)

    def on_accounts_changed(self) -> None:
        """Schedules an immediate send to every region."""
        for follower in self._followers.values():
            follower.due = 0.0
        self._wake()

    async def work(self) -> Progress:
        """Starts an account sync with each region that is due, if this node leads the control group."""
        federation = self._meta.view.federation()
        if federation is None or federation.own.witness or federation.own.state is RegionState.REMOVED:
            return Progress.IDLE
        if self._meta.leads(CONTROL_GROUP):
            peers = ((region, self._followers.setdefault(region.number, _Follower())) for region in federation.peers())
            start_rounds(peers, self._sync_region, self._tasks, name=self.name, due_by=self._clock.monotonic())
        return Progress.IDLE

    async def has_same_accounts(self, region: Region, *, deadline: float) -> bool:
        """Returns whether `region` has the same accounts as the local region. Raises DwError if it does not answer."""
        own = await self._meta.read(SumAccounts(), deadline=deadline)
        return own.digest == (await self._links.ask(region, OfferAccounts(), deadline=deadline)).digest

    async def _sync_region(self, region: Region, follower: _Follower) -> None:
        follower.due = self._clock.monotonic() + COMPARE_SECONDS
        try:
            if not follower.cursors:
                await self._compare_digests(region, follower)
            while await self._send_page(region, follower, revoked=True) or await self._send_page(
                region, follower, revoked=False
            ):
                continue
            await self._compare_digests(region, follower)
        except InvariantViolation:
            raise
        except DwError as error:
            if not follower.pause_seconds:
                _log.info("account replication is delayed", region=region.name, error=str(error))
            follower.back_off(self._clock.monotonic(), RETRY_SECONDS, RETRY_SECONDS)
        else:
            follower.pause_seconds = 0.0
            self._wake()

    async def _send_page(self, region: Region, follower: _Follower, *, revoked: bool) -> bool:
        """Sends the next page of changed accounts to the region. Returns whether more pages follow."""
        deadline = self._clock.monotonic() + ASK_SECONDS
        page = await self._serve_accounts_page(
            region, AskAccounts(after=follower.cursors.get(revoked, Stamp(0)), revoked=revoked)
        )
        if page.accounts:
            await self._links.ask(region, OfferAccounts(accounts=page.accounts), deadline=deadline)
        follower.cursors[revoked] = page.until
        return page.more

    async def _serve_accounts_page(self, region: Region, ask: AskAccounts) -> AccountsPage:
        if region.witness:
            raise PermissionDenied("federation.witness", "users, keys and buckets are not replicated to a witness")
        query = ListAccounts(after=ask.after, revoked=ask.revoked)
        page = await self._meta.read(query, deadline=self._clock.monotonic() + ASK_SECONDS)
        offered = tuple(map(self._build_offer, page.accounts, page.boxes, strict=True))
        return AccountsPage(accounts=offered, until=page.until, more=page.more)

    async def _compare_digests(self, region: Region, follower: _Follower) -> None:
        deadline = self._clock.monotonic() + ASK_SECONDS
        own = await self._meta.read(SumAccounts(), deadline=deadline)
        digests = (own.digest, (await self._links.ask(region, OfferAccounts(), deadline=deadline)).digest)
        follower.differences = follower.differences + 1 if digests == follower.digests else 1
        follower.digests = digests
        if digests[0] == digests[1]:
            follower.cursors = dict.fromkeys((True, False), own.head)
        elif follower.differences == DIFFERENCES_MAX:
            follower.cursors, follower.due = {}, 0.0

    def _build_offer(self, account: Account, box: bytes) -> OfferedAccount:
        if box and is_record(account):
            secret = self._record_secrets.open(box, context=account.name.encode())
            return OfferedAccount(account=account, secret=secret.decode(RECORD_SECRET_ENCODING))
        return OfferedAccount(account=account, secret=decrypt_secret(self._secrets, account.name, box) if box else "")
