"""Merges the accounts that other regions offer, and makes or deletes buckets as they say."""

from __future__ import annotations

import structlog

from dwd.accounts.messages import AccountsDigest, OfferAccounts, OfferedAccount
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, InvalidArgument, PermissionDenied
from dwd.base.ids import CONTROL_GROUP
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.regions import Region
from dwd.base.units import KIB
from dwd.federation.ports import Links
from dwd.meta.client import MetaClient
from dwd.meta.codec import encode_value
from dwd.meta.core.control.shared.accounts import LIVE
from dwd.meta.core.control.shared.commands import Account, AccountKind, MergeAccount, ReviveBucket, SumAccounts
from dwd.objects.at_rest import ObjectKeys
from dwd.placement.settings import DEFAULT_PROFILE
from dwd.runtime.abreast import abreast
from dwd.runtime.worker import Progress
from dwd.security.access_keys import AccessKey, seal_secret
from dwd.security.keyring import Keyring

SERVE_SECONDS = 20.0
MERGES_AT_ONCE = 32
ACCOUNT_BYTES_MAX = COMMAND_BYTES_MAX - 4 * KIB

_log = structlog.get_logger("dwd.accounts")


class AccountReceiver:
    """Answers `OfferAccounts` on any node. As a `Worker` it settles buckets, on the leader of control."""

    name = "accounts.settle"
    idle_seconds = 10.0

    def __init__(self, *, meta: MetaClient, links: Links, ring: Keyring, clock: Clock) -> None:
        self._meta = meta
        self._ring = ring
        self._keys = ObjectKeys(ring, meta.view)
        self._clock = clock
        links.serve(OfferAccounts, self._offered)

    async def work(self) -> Progress:
        if self._meta.view.federation() is None or not self._meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        failure = None
        for bucket in (await self._meta.read(SumAccounts(), deadline=self._soon())).unsettled:
            try:
                await self._settle(bucket)
            except DwError as error:  # the other buckets need not wait for this one
                failure = error
        if failure is not None:
            raise failure
        return Progress.IDLE

    async def _settle(self, bucket: Account) -> None:
        here = self._meta.view.shared_bucket(bucket.name)
        if bucket.notes.values(LIVE):
            if not here:
                await self._merge(OfferedAccount(account=bucket))
        elif here == bucket.identity:
            try:
                await self._meta.delete_bucket(bucket.name, deadline=self._soon())
            except Conflict as error:
                if error.code != "objects.bucket_not_empty":
                    raise
                _log.warning("a bucket that another region deleted holds objects here, and stays", bucket=bucket.name)
                await self._meta.control(ReviveBucket(name=bucket.name, identity=here), deadline=self._soon())

    async def _offered(self, sender: Region, offer: OfferAccounts) -> AccountsDigest:
        if sender.witness:
            raise PermissionDenied("federation.witness", "a witness has no say over users, keys and buckets")
        await abreast(offer.accounts, self._merge, at_once=min(len(offer.accounts), MERGES_AT_ONCE))
        return AccountsDigest(digest=(await self._meta.read(SumAccounts(), deadline=self._soon())).digest)

    async def _merge(self, one: OfferedAccount) -> None:
        """An account that can never be merged is logged and passed over. The digests then go on differing."""
        account, box = one.account, b""
        if len(encode_value(one)) > ACCOUNT_BYTES_MAX:
            _log.error("a bucket's documents are too large to travel; shorten them", bucket=account.name[:64])
            return
        if account.kind is AccountKind.BUCKET:
            box = self._keys.new_bucket_key(account.name)
        elif one.secret:
            box = seal_secret(self._ring, AccessKey(id=account.name, secret=one.secret))
        profile = DEFAULT_PROFILE.of(self._meta.view.topology())
        try:
            await self._meta.control(MergeAccount(account=account, box=box, profile=profile), deadline=self._soon())
        except InvalidArgument as error:
            _log.error("an account of another region was refused", error=str(error))

    def _soon(self) -> float:
        return self._clock.monotonic() + SERVE_SECONDS
