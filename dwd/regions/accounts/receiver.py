"""Merges the accounts (users, access keys and buckets) that other regions send.

It also creates and deletes local buckets to match the merged state.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, DwError, InvalidArgument, PermissionDenied
from dwd.base.formats.classification import ALL_BUCKETS
from dwd.base.ids import CONTROL_GROUP, Stamp
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.regions import Federation, Region
from dwd.base.units import KIB
from dwd.blocks.placement.settings import DEFAULT_PROFILE
from dwd.meta.client import MetaClient
from dwd.meta.codec import encode_value
from dwd.meta.core.control.replication import named_keys
from dwd.meta.core.control.replication.accounts import LIVE, MERGED_INTO, PROTECTIONS
from dwd.meta.core.control.replication.commands import (
    Account,
    AccountKind,
    MergeAccount,
    ReviveBucket,
    SumAccounts,
)
from dwd.meta.core.control.replication.record_accounts import is_record
from dwd.meta.core.control.state import Part
from dwd.meta.replicated.records import seal_record_secret
from dwd.net.keys.access_keys import AccessKey, encrypt_secret
from dwd.net.keys.data_keys import new_named_key
from dwd.net.keys.keyring import Keyring
from dwd.objects.at_rest import ObjectKeys
from dwd.regions.accounts import clashes
from dwd.regions.accounts.messages import (
    RECORD_SECRET_ENCODING,
    AccountsDigest,
    AskAccounts,
    AskKeyStates,
    KeyStates,
    OfferAccounts,
    OfferedAccount,
)
from dwd.regions.accounts.named_keys import read_key_states
from dwd.regions.membership.ports import Links
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.worker import Progress

SERVE_SECONDS = 20.0
MERGES_AT_ONCE = 32
RECORD_CHECK_SECONDS = 30.0
ACCOUNT_BYTES_MAX = COMMAND_BYTES_MAX - 4 * KIB

_log = structlog.get_logger("dwd.accounts")


class AccountReceiver:
    """Applies other regions' changes to users, access keys and buckets.

    Any node serves `OfferAccounts`. On the leader of the control Raft group, this is also the `Worker` that creates and
    deletes local buckets.

    The callback `require_confirmed` raises if this region may have restarted on rolled-back disks. It is called before
    a bucket is deleted, because a bucket that still has objects here is revived instead. Objects that a rollback
    brought back must not revive a bucket, nor must copies that `is_drop_pending` says are about to be dropped.

    The callback `share_records` turns into replicated records what an earlier release stored in other forms.
    """

    name = "accounts.settle"
    idle_seconds = 10.0

    def __init__(
        self,
        *,
        meta: MetaClient,
        links: Links,
        ring: Keyring,
        clock: Clock,
        require_confirmed: Callable[[], Awaitable[None]],
        is_drop_pending: Callable[[str], Awaitable[bool]] | None = None,
        share_records: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._share_records = share_records
        self._meta = meta
        self._links = links
        self._require_confirmed = require_confirmed
        self._is_drop_pending = is_drop_pending
        self._ring = ring
        self._keys = ObjectKeys(ring, meta.view)
        self._clock = clock
        self._has_applied_leftovers = False
        self._checked_revision, self._record_check_due = -1, 0.0
        links.serve(AskKeyStates, self._describe_keys)
        links.serve(OfferAccounts, self._handle_offer)

    async def work(self) -> Progress:
        """Creates, merges and deletes local buckets to match their replicated state.

        It first applies the bucket protections and named encryption keys that waited for a cluster upgrade. Only the
        control group's leader does this work.
        """
        federation = self._meta.view.federation()
        if federation is None or not self._meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        if not self._has_applied_leftovers:
            await self._reapply_protections()
            await self._merge_pending_keys()
            self._has_applied_leftovers = True
        failure = None
        for bucket in (await self._meta.read(SumAccounts(), deadline=self._new_deadline())).unsettled:
            try:
                await self._reconcile_bucket(federation, bucket)
            except DwError as error:  # the other buckets need not wait for this one
                failure = error
        await self._apply_pending_records(federation)
        if failure is not None:
            raise failure
        return Progress.IDLE

    async def pull_accounts(self, region: Region) -> None:
        """Merges all accounts of the region, revocations first. Raises as `Links.ask` does."""
        for revoked in (True, False):
            async for page in self._fetch_pages(region, revoked=revoked):
                await self._merge_page(page)

    async def _fetch_pages(self, region: Region, *, revoked: bool) -> AsyncIterator[Sequence[OfferedAccount]]:
        after, more = Stamp(0), True
        while more:
            page = await self._links.ask(
                region, AskAccounts(after=after, revoked=revoked), deadline=self._new_deadline()
            )
            if page.more and page.until <= after:
                raise Corrupt("geo.malformed", f"region {region.name} sent a page that does not advance the cursor")
            yield page.accounts
            after, more = page.until, page.more

    async def find_name_clashes(self) -> set[str]:
        """Returns the names for which this region and another have different live buckets."""
        view, unsettled = (
            self._meta.view,
            (await self._meta.read(SumAccounts(), deadline=self._new_deadline())).unsettled,
        )
        ending = {bucket.name for bucket in unsettled if bucket.identity == view.shared_bucket_id(bucket.name)}
        return {bucket.name for bucket in unsettled if clashes.is_clash(view, bucket)} - ending

    async def _reapply_protections(self) -> None:
        """Applies the bucket protections (labels, retentions and holds) that arrived before they were enforced."""
        for account in self._meta.view.iter_unapplied_protections():
            await (self._merge(OfferedAccount(account=account)) if account else asyncio.sleep(0))

    async def _merge_pending_keys(self) -> None:
        """Merges the named encryption keys that were created or received before keys could be replicated."""
        for account in self._meta.view.list_pending_key_accounts():
            await self._merge(OfferedAccount(account=account))

    async def _apply_pending_records(self, federation: Federation) -> None:
        """Applies the replicated records that arrived before the upgrade, and fetches the secrets that they lack."""
        revision, now = self._meta.view.revision({Part.ACCOUNTS}), self._clock.monotonic()
        if revision != self._checked_revision and now >= self._record_check_due:
            self._record_check_due = now + RECORD_CHECK_SECONDS
            if pending := await self._find_pending_records():
                await self._merge_page([OfferedAccount(account=account) for account in pending.values()])
                for region in federation.peers():
                    await self._fetch_record_secrets(region)
            if self._share_records:
                await self._share_records()
            if not pending:
                self._checked_revision = revision

    async def _find_pending_records(self) -> dict[str, Account]:
        pending = {}
        for account in self._meta.view.iter_unapplied_records():
            if account:
                pending[account.name] = account
            await asyncio.sleep(0)
        return pending

    async def _fetch_record_secrets(self, region: Region) -> None:
        if pending := await self._find_pending_records():
            try:
                async for page in self._fetch_pages(region, revoked=True):
                    await self._merge_page([offered for offered in page if offered.account.name in pending])
            except DwError as error:  # another region may have them
                _log.warning(
                    "cannot fetch the secrets of records",
                    region=region.name,
                    error=str(error),
                    hint="see `dwctl region health`",
                )

    async def _describe_keys(self, sender: Region, _request: AskKeyStates) -> KeyStates:
        if sender.witness:
            raise PermissionDenied("federation.witness", "named keys are not replicated to a witness")
        return await read_key_states(self._meta, deadline=self._new_deadline())

    async def _reconcile_bucket(self, federation: Federation, bucket: Account) -> None:
        view = self._meta.view
        local = view.shared_bucket_id(bucket.name)
        if clashes.is_clash(view, bucket):
            if command := clashes.plan_automatic_merge(view, federation, bucket):
                await self._meta.control(command, deadline=self._new_deadline())
                _log.warning(
                    "merged two buckets with the same name created in different regions",
                    bucket=bucket.name,
                    hint="review it with `dwctl bucket show`",
                )
        elif bucket.notes.values(LIVE):
            if not local:
                await self._merge(OfferedAccount(account=bucket))
        elif local == bucket.identity and bucket.notes.values(MERGED_INTO):
            await self._meta.control(
                clashes.plan_replicated_merge(view, bucket.name, local), deadline=self._new_deadline()
            )
        elif local == bucket.identity:
            await self._require_confirmed()
            try:
                await self._meta.delete_bucket(bucket.name, deadline=self._new_deadline())
            except Conflict as error:
                if error.code != "objects.bucket_not_empty":
                    raise
                if self._is_drop_pending and await self._is_drop_pending(bucket.name):
                    return
                _log.warning(
                    "keeping a bucket deleted in another region because it has objects here",
                    bucket=bucket.name,
                    hint="empty and delete it here if it is not needed",
                )
                await self._meta.control(ReviveBucket(name=bucket.name, identity=local), deadline=self._new_deadline())

    async def _handle_offer(self, sender: Region, offer: OfferAccounts) -> AccountsDigest:
        if sender.witness:
            raise PermissionDenied("federation.witness", "a witness cannot change users, keys or buckets")
        await self._merge_page(offer.accounts)
        return AccountsDigest(digest=(await self._meta.read(SumAccounts(), deadline=self._new_deadline())).digest)

    async def _merge_page(self, page: Sequence[OfferedAccount]) -> None:
        """Merges a page of accounts, ordered so that protections are in place before the buckets that they protect.

        Protections (labels, retentions and holds) and named encryption keys are also replicated as accounts.
        Cluster-wide protections come first, then other protections and named keys, then all other accounts.
        """
        for rank in range(3):
            if batch := [offered for offered in page if _get_merge_priority(offered.account.name) == rank]:
                await for_each_concurrent(batch, self._merge, at_once=min(len(batch), MERGES_AT_ONCE))

    async def _merge(self, offered: OfferedAccount) -> None:
        """Merges one account into the state of the control Raft group.

        An invalid or oversized account is logged and skipped. The two regions' account digests then stay different.
        """
        account, sealed = offered.account, b""
        if len(encode_value(offered)) > ACCOUNT_BYTES_MAX:
            _log.error(
                "bucket configuration documents are too large to replicate; shorten them", bucket=account.name[:64]
            )
            return
        if account.kind is AccountKind.BUCKET:
            sealed = self._keys.new_bucket_key(account.name)
        elif account.kind is AccountKind.USER and account.name.startswith(named_keys.PREFIX):
            sealed = new_named_key(self._ring, account.name.removeprefix(named_keys.PREFIX))
        elif offered.secret and is_record(account):
            sealed = seal_record_secret(self._ring, account.name, offered.secret.encode(RECORD_SECRET_ENCODING))
        elif offered.secret:
            sealed = encrypt_secret(self._ring, AccessKey(id=account.name, secret=offered.secret))
        profile = DEFAULT_PROFILE.effective_value(self._meta.view.topology())
        try:
            await self._meta.control(
                MergeAccount(account=account, box=sealed, profile=profile), deadline=self._new_deadline()
            )
        except InvalidArgument as error:
            _log.error("rejected an account from another region", error=str(error))

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + SERVE_SECONDS


def _get_merge_priority(name: str) -> int:
    return (name != PROTECTIONS + ALL_BUCKETS) + (not name.startswith((PROTECTIONS, named_keys.PREFIX)))
