"""Remembers deleted access keys, so that a cluster file cannot bring back a secret that has leaked.

A deletion leaves a digest of the key's ID. A revocation also leaves a digest of the ID with its secret. The digests are
stored in records, which backups include. Other regions get each as the tombstone of an access key whose name no real
key can have, which every release stores and forwards.
"""

from __future__ import annotations

from hashlib import sha256

import structlog

from dwd.api.admin.context import AdminContext
from dwd.base.crdt.notes import Notes
from dwd.base.errors import Busy, Conflict, Corrupt, NoSpace, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.core.control.replication.commands import Account, AccountKind, MergeAccount
from dwd.meta.core.control.rows import AccessKeyRow
from dwd.meta.records import Records
from dwd.net.keys.access_keys import PURPOSE, decrypt_secret

DIGESTS_PER_PAGE_MAX = 1_000
"""Each of the 256 pages keeps its newest digests, which together cover more than 100,000 keys."""
_PAGE_CHARACTERS, _DIGEST_CHARACTERS = 2, 16
_ACCOUNT_PREFIX = "deleted/"
_TOMBSTONE = Notes(seen=(Stamp(1),))

_log = structlog.get_logger("dwd.admin")


@frozen
class _Page:
    digests: tuple[str, ...] = ()


class DeletedKeys:
    def __init__(self, context: AdminContext) -> None:
        self._context = context
        self._pages = Records("key.deleted", _Page, meta=context.meta, clock=context.clock)

    async def add(self, key: AccessKeyRow, *, revoke: bool) -> None:
        """Records a key that is about to be deleted. A lack of room is only logged, because a leaked key must go."""
        key_id, digests = key.access_key, [_compute_digest(key.access_key, "")]
        try:
            if revoke:
                secret = decrypt_secret(self._context.keyring().for_purpose(PURPOSE), key_id, key.sealed_secret)
                digests.insert(0, _compute_digest(key_id, secret))
            for digest in digests if self._context.meta.view.federation() else ():
                account = Account(kind=AccountKind.KEY, name=_ACCOUNT_PREFIX + digest, notes=_TOMBSTONE)
                await self._context.meta.control(MergeAccount(account=account), deadline=self._context.deadline())
            await self._pages.update(_choose_page(key_id), lambda page: _append(page or _Page(), digests))
        except (Busy, Conflict, Corrupt, NoSpace, VersionRefused) as error:
            _log.warning("cannot remember a deleted key; remove it from cluster files", key=key_id, error=error.message)

    def was_deleted(self, key_id: str) -> bool:
        """Returns whether the deletion of a key with this ID was recorded, which releases before 1.4 do not do."""
        return self.is_revoked(key_id, "")

    def is_revoked(self, key_id: str, secret: str) -> bool:
        """Returns whether the local replica knows that a key with this ID and secret was revoked in any region."""
        view, digest = self._context.meta.view, _compute_digest(key_id, secret)
        return view.was_access_key_replicated(_ACCOUNT_PREFIX + digest) or any(
            digest in page.value.digests for page in self._pages.read_local(view, _choose_page(key_id))
        )


def _append(page: _Page, digests: list[str]) -> _Page:
    older = (digest for digest in page.digests if digest not in digests)
    return _Page(digests=(*older, *digests)[-DIGESTS_PER_PAGE_MAX:])


def _choose_page(key_id: str) -> str:
    return _compute_digest(key_id, "")[:_PAGE_CHARACTERS]


def _compute_digest(key_id: str, secret: str) -> str:
    return sha256(f"{key_id}\n{secret}".encode()).hexdigest()[:_DIGEST_CHARACTERS]
