"""Manages and rotates the audit log's signing key, and runs the worker that signs Merkle roots.

The key is stored in the control Raft group. The records and their numbered roots are in another Raft group, the audit
group.

After a rotation, the control group keeps only the former key's public half and `last_root`. That is the number of the
last root that the key may have signed. Readers verify older roots against those two values, and sign the roots again
with the current key. One key therefore verifies a whole export. A root's digest excludes its signature, so attestations
of the root by external services (anchors) stay valid.

Invariant: a former key never legitimately signed a root beyond its `last_root`. The order of reads ensures this. A
signer first sees a root, and only then reads the key from the control group's quorum. If it gets the former key, the
root therefore existed before the rotation. `last_root` is read from the audit group's quorum after the rotation, so it
includes that root.
"""

import math
from dataclasses import replace

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.formats.audit.roots import Root
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, LogIndex, stamp_ms
from dwd.base.units import HOUR_MS
from dwd.features.audit.recording.bootstrap import KEY_KIND, NAME, BootstrapState
from dwd.features.audit.recording.core.backlog import unavailable_error
from dwd.features.audit.recording.core.queries import FormerKey
from dwd.features.audit.recording.replicas import Replicas
from dwd.meta.client import MetaClient
from dwd.meta.core.audit.commands import CutRoot, ListRoots, SignRoot, TrailHead
from dwd.meta.records import Kept, Records
from dwd.net.keys.keyring import Keyring
from dwd.runtime.worker import UNTIL_CHANGE, Progress

FORMER_KEYS_MAX = 100
_KEY_BYTES = 32
_TAG_MESSAGE = b"dwd audit vault 1\n"
"""The first signing key signs this message to derive the secret that authenticates archive object names.

Later keys store that secret, so it survives rotations.
"""


@frozen
class SigningKey:
    private: Ed25519PrivateKey
    public: bytes
    tag_secret: bytes
    former: tuple[FormerKey, ...]
    revision: int

    def verify_and_sign(self, root: Root) -> Root | None:
        """Verifies a Merkle root's signature, and returns the root signed with this key.

        Returns None unless the signature is from this key, or from a former key that was valid for the root's number.
        """
        if root.is_signed_by(self.public):
            return root
        valid = (key.public for key in self.former if key.last_root is None or root.number <= key.last_root)
        return replace(root, signature=self.private.sign(root.message)) if any(map(root.is_signed_by, valid)) else None

    def __repr__(self) -> str:
        return f"SigningKey({self.public.hex()})"


class Keys:
    """Loads and rotates the signing key. Every call raises Unavailable until the audit log exists."""

    def __init__(self, *, meta: MetaClient, ring: Keyring, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._records = Records(KEY_KIND, BootstrapState, meta=meta, clock=clock, ring=ring)
        self._key: SigningKey | None = None

    def cached_key(self) -> SigningKey:
        """Returns the newest key that this node knows. It needs no quorum."""
        for record in self._records.read_local(self._meta.view):
            if self._key is None or record.revision > self._key.revision:
                self._key = self._decrypt_key(record)
        if self._key is None:
            raise unavailable_error(exists=False)
        return self._key

    async def fetch_current(self) -> SigningKey:
        """Reads the current key from the control group's quorum."""
        self._key = self._decrypt_key(await self._require_key_record())
        return self._key

    async def rotate(self) -> None:
        """Replaces the key with a new one. Call `record_last_root` next. Raises Conflict or InvalidArgument."""
        record = await self._require_key_record()
        old = self._decrypt_key(record)
        if len(old.former) >= FORMER_KEYS_MAX:
            raise InvalidArgument("audit.keys", f"the audit log key can be rotated at most {FORMER_KEYS_MAX} times")
        former = (*old.former, FormerKey(public=old.public, retired_ms=self._clock.unix_ms()))
        secret = Ed25519PrivateKey.generate().private_bytes_raw() + old.tag_secret
        await self._records.put(NAME, replace(record.value, former=former), expected=record.revision, secret=secret)

    async def record_last_root(self, seen: SigningKey, roots: int) -> None:
        """Records the last Merkle root that former keys may have signed.

        `seen` is the current key, and `roots` is the audit log's number of roots. Read the key first, and the number
        afterward.
        """
        record = await self._require_key_record()
        former = tuple(replace(key, last_root=roots) if key.last_root is None else key for key in seen.former)
        await self._records.put(NAME, replace(record.value, former=former), expected=seen.revision)
        await self.fetch_current()

    async def _require_key_record(self) -> Kept[BootstrapState]:
        if (record := await self._records.find(NAME)) is None:
            raise unavailable_error(exists=False)
        return record

    def _decrypt_key(self, kept: Kept[BootstrapState]) -> SigningKey:
        secret = self._records.decrypt_secret(kept)
        private = Ed25519PrivateKey.from_private_bytes(secret[:_KEY_BYTES])
        return SigningKey(
            private=private,
            public=private.public_key().public_bytes_raw(),
            tag_secret=secret[_KEY_BYTES:] or private.sign(_TAG_MESSAGE),
            former=kept.value.former,
            revision=kept.revision,
        )


class RootSigner:
    """Signs a Merkle root over each hour's records.

    The audit group computes the root when the first record of a later hour arrives. This worker requests the root if
    none arrives, and signs it. An hour without records gets no root, so an idle cluster stays idle.

    It runs as the worker "audit.roots" on the leader of the audit group.
    """

    name = "audit.roots"
    idle_seconds = 10.0

    def __init__(self, replicas: Replicas, *, meta: MetaClient, keys: Keys, clock: Clock) -> None:
        self._replicas, self._meta, self._keys, self._clock = replicas, meta, keys, clock
        self._seen = LogIndex(0)
        self._due_ms = math.inf

    def leads(self) -> bool:
        return self._meta.leads(AUDIT_GROUP) and self._meta.has_trail()

    @property
    def quiet_seconds(self) -> float:
        return (self._due_ms - self._clock.unix_ms()) / 1000 if self.leads() else UNTIL_CHANGE

    async def work(self) -> Progress:
        """On the leader, finishes any key rotation, signs pending Merkle roots, and starts a new root if due."""
        if self.leads() and any(key.last_root is None for key in self._keys.cached_key().former):
            await self.finish_rotation()
        position, now_ms = self._meta.position(AUDIT_GROUP), self._clock.unix_ms()
        if not self.leads() or (position == self._seen and now_ms < self._due_ms):
            return Progress.IDLE
        head = await self._replicas.head()
        due_ms = (stamp_ms(head.stamp) // HOUR_MS + 1) * HOUR_MS if head.last > head.cut else math.inf
        await (self.sign_through(head) if now_ms >= due_ms else self._sign_pending_roots(head))
        self._seen, self._due_ms = position, due_ms
        return Progress.IDLE

    async def sign_through(self, head: TrailHead) -> None:
        """Ensures that signed Merkle roots cover all records up to `head`, the end of the log as the caller read it.

        Any node may call this method, and several may do so at the same time.
        """
        if head.last > head.cut:
            await self._replicas.propose(CutRoot(through=head.last))
            head = await self._replicas.head()
        await self._sign_pending_roots(head)

    async def finish_rotation(self) -> None:
        """Finishes a key rotation, even if the node that began it has crashed."""
        key = await self._keys.fetch_current()
        if any(former.last_root is None for former in key.former):
            await self._keys.record_last_root(key, (await self._replicas.head(fresh=True)).roots)

    async def _sign_pending_roots(self, head: TrailHead) -> None:
        """Signs the unsigned Merkle roots up to `head`.

        A second replica must confirm each root first. A root that was forged on one disk is therefore not signed.
        """
        for number in range(head.signed + 1, head.roots + 1):
            question = ListRoots(index_min=head.index, first=number, last=number)
            answer = await self._replicas.query_confirmed(
                question, lambda reply: tuple(listed.digest for listed in reply.roots)
            )
            for root in answer.roots:
                signature = (await self._keys.fetch_current()).private.sign(root.message)
                await self._replicas.propose(SignRoot(number=number, digest=root.digest, signature=signature))
