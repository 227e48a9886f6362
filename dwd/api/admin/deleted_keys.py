"""Remembers deleted access keys, so that a cluster file cannot bring back a secret that has leaked.

A deletion leaves a digest of the key's ID. A revocation also leaves a digest of the ID with its secret, and one that
numbers the ID's revocations. The digests are stored in records, which backups include. Other regions get each as the
tombstone of an access key whose name no real key can have, which every release stores and forwards.
"""

from __future__ import annotations

from hashlib import sha256
from itertools import count
from typing import TYPE_CHECKING

import structlog

from dwd.base.crdt.notes import Notes
from dwd.base.errors import Busy, Conflict, Corrupt, NoSpace, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.json_form import from_json
from dwd.meta.core.control.replication.commands import Account, AccountKind, MergeAccount
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import PURPOSE, decrypt_secret

if TYPE_CHECKING:
    from dwd.api.admin.context import AdminContext

DIGESTS_PER_PAGE_MAX = 1_500
"""Each of the 256 pages keeps its newest digests, which together cover more than 100,000 keys."""
_PAGE_CHARACTERS, _DIGEST_CHARACTERS = 2, 16
_KIND = "key.deleted"
_DISABLED = "\ndisabled\n"
_ACCOUNT_PREFIX = "deleted/"
_TOMBSTONE = Notes(seen=(Stamp(1),))

_log = structlog.get_logger("dwd.admin")


@frozen
class _Page:
    digests: tuple[str, ...] = ()


class DeletedKeys:
    def __init__(self, context: AdminContext) -> None:
        self._context = context
        self._pages = Records(_KIND, _Page, meta=context.meta, clock=context.clock)

    async def add(self, key: AccessKeyRow, *, revoke: bool) -> None:
        """Records a key that is about to be deleted. A lack of room is only logged, because a leaked key must go."""
        key_id, digests = key.access_key, [_compute_digest(key.access_key, "")]
        try:
            secret = decrypt_secret(self._context.keyring().for_purpose(PURPOSE), key_id, key.sealed_secret)
            if revoke:
                number = count_revocations(self._context.meta.view, key_id)
                digests[:0] = _compute_digest(key_id, secret), _compute_digest(key_id, f"\n{number}")
            elif key.standing is not Standing.ENABLED:
                digests.insert(0, _compute_digest(key_id, _DISABLED + secret))
            for digest in digests if self._context.meta.view.federation() else ():
                account = Account(kind=AccountKind.KEY, name=_ACCOUNT_PREFIX + digest, notes=_TOMBSTONE)
                await self._context.meta.control(MergeAccount(account=account), deadline=self._context.deadline())
            await self._pages.update(_choose_page(key_id), lambda page: _append(page or _Page(), digests))
        except (Busy, Conflict, Corrupt, NoSpace, VersionRefused) as error:
            _log.warning("cannot remember a deleted key; remove it from cluster files", key=key_id, error=error.message)


def was_deleted(view: ControlView, key_id: str) -> bool:
    """Returns whether the deletion of a key with this ID was recorded, which releases before 1.4 do not do."""
    return is_revoked(view, key_id, "")


def is_revoked(view: ControlView, key_id: str, secret: str) -> bool:
    """Returns whether the local replica knows that a key with this ID and secret was revoked in any region."""
    return _is_recorded(view, _read_page(view, key_id), _compute_digest(key_id, secret))


def was_pruned_while_disabled(view: ControlView, key_id: str, secret: str) -> bool:
    return is_revoked(view, key_id, _DISABLED + secret)


def count_revocations(view: ControlView, key_id: str) -> int:
    page = _read_page(view, key_id)
    return next(number for number in count() if not _is_recorded(view, page, _compute_digest(key_id, f"\n{number}")))


def _is_recorded(view: ControlView, page: set[str], digest: str) -> bool:
    return digest in page or view.was_access_key_replicated(_ACCOUNT_PREFIX + digest)


def _read_page(view: ControlView, key_id: str) -> set[str]:
    rows = view.records(f"{_KIND}/{_choose_page(key_id)}")
    return {digest for row in rows for digest in from_json(_Page, row.body).digests}


def _append(page: _Page, digests: list[str]) -> _Page:
    older = (digest for digest in page.digests if digest not in digests)
    return _Page(digests=(*older, *digests)[-DIGESTS_PER_PAGE_MAX:])


def _choose_page(key_id: str) -> str:
    return _compute_digest(key_id, "")[:_PAGE_CHARACTERS]


def _compute_digest(key_id: str, secret: str) -> str:
    return sha256(f"{key_id}\n{secret}".encode()).hexdigest()[:_DIGEST_CHARACTERS]
