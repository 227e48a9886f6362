"""Tells whether the control state, such as buckets and users, differs from a saved one.

It keeps one hash for each bucket and user, and reads only those that change (`dwd.features.backup.core.control_json`).

Invariant: it reports no difference only if the state was equal to the saved one when it was last read.
"""

import hashlib
from collections.abc import Collection, Iterable, Iterator

from dwd.base.json_form import to_json
from dwd.features.backup.capture.policy_cursors import control_digest
from dwd.features.backup.context import DrContext
from dwd.features.backup.control import ControlReader, Outdated, run_through, snapshot_control
from dwd.features.backup.core.control_changes import split_lists
from dwd.features.backup.core.control_json import hash_item, iter_json_pieces, subtract_fingerprints
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.runtime.turns import run_in_steps

REREAD_MAX = 200
"""Up to this many buckets and users are all read again after a change, while a saved state has no known fingerprint.

A larger store then counts as changed until its next backup, even if all changes since the last one are undone.
"""


class ControlDrift:
    """Compares the control state of a backup's scope with the digests of saved states."""

    def __init__(self, dr: DrContext, scope: Scope) -> None:
        self._dr, self._scope, self._reader = dr, scope, ControlReader(dr)
        self._users: dict[str, int] = {}
        self._buckets: dict[str, int] = {}
        self._sum = 0
        """The sum of the hashes of all users and buckets."""
        self._rest = (SavedControl(), hash_item(to_json(SavedControl())))
        """The state without users and buckets, and its fingerprint."""
        self._saved: dict[bytes, int | None] = {}
        """The fingerprints of the digests last asked about. None means that the state differed when it was all read."""
        self._bucket_digest = (-1, b"")

    async def find_equal(self, digests: Collection[bytes]) -> set[bytes]:
        """Returns the digests of the states that equal the one with every change acknowledged before the call."""
        await self._dr.meta.refresh_view(deadline=self._dr.deadline())
        if self._scope.bucket:
            return {await self._hash_bucket_scope()}.intersection(digests)
        outdated = self._reader.find_outdated()
        saved = {digest: self._find_fingerprint(digest) for digest in digests}
        unknown = {digest for digest, fingerprint in saved.items() if fingerprint is None}
        is_small = len(self._users) + len(self._buckets) <= REREAD_MAX
        if unknown - self._saved.keys() or (unknown and outdated and is_small):
            self._reader.start_over()
            outdated = self._reader.find_outdated()
        if outdated is not None:
            await (self._read_all if outdated.is_everything else self._read_changes)(outdated)
            self._reader.mark_read(outdated)
        self._saved = {digest: self._find_fingerprint(digest) for digest in digests}
        return {digest for digest, fingerprint in self._saved.items() if fingerprint == self._sum + self._rest[1]}

    def _find_fingerprint(self, digest: bytes) -> int | None:
        return self._saved.get(digest) or self._dr.fingerprints.get(digest)

    async def _hash_bucket_scope(self) -> bytes:
        if (revision := self._reader.read_revision()) != self._bucket_digest[0]:
            self._bucket_digest = (revision, control_digest(to_json(await snapshot_control(self._dr, self._scope))))
        return self._bucket_digest[1]

    async def _read_all(self, outdated: Outdated) -> None:
        """Hashes every user and bucket, and learns the fingerprint of the digest that this state has."""
        self._users, self._buckets, self._sum = {}, {}, 0
        await self._read_rest(outdated)
        (rest, items), digest = split_lists(self._rest[0]), hashlib.sha256()
        lists: dict[str, Iterable[bytes]] = {name: map(to_json, items[name]) for name in items}
        lists["users"] = self._update(self._users, self._reader.iter_users(outdated))
        lists["buckets"] = self._update(self._buckets, self._reader.iter_buckets(outdated))
        await run_through(map(digest.update, iter_json_pieces(rest, lists)))
        self._dr.fingerprints.add(digest.digest(), self._sum + self._rest[1])

    async def _read_changes(self, outdated: Outdated) -> None:
        await run_through(self._update(self._buckets, self._reader.iter_buckets(outdated)))
        await run_through(self._update(self._users, self._reader.iter_users(outdated)))
        await self._read_rest(outdated)

    async def _read_rest(self, outdated: Outdated) -> None:
        rest, (earlier, fingerprint) = await self._reader.read_rest(outdated), self._rest
        self._rest = (rest, fingerprint + await run_in_steps(subtract_fingerprints(rest, earlier)))

    def _update(self, hashes: dict[str, int], items: Iterable[tuple[str, object]]) -> Iterator[bytes]:
        """Replaces the hashes of these users or buckets, and yields the JSON of those that exist."""
        for name, item in items:
            self._sum -= hashes.pop(name, 0)
            if item is not None:
                hashes[name] = hash_item(encoded := to_json(item))
                self._sum += hashes[name]
                yield encoded
