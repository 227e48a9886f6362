"""The key that signs the trail, the keys that it has replaced, and the rotation.

Control keeps only the public half of a former key, and the last root that it may have signed. Readers check older
roots against that, and sign them again with the present key. A signature is no part of a root's digest, so anchors stay
valid, and one key verifies a whole export.

Invariant: no root that a former key has rightly signed lies beyond its `last_root`. A signer reads the key from
control's quorum after it has seen the root, and `last_root` is read from the trail's quorum after the key has changed.
"""

from __future__ import annotations

from dataclasses import replace

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.formats.audit.roots import Root
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.features.audit.recording.bootstrap import KEY_KIND, NAME, BootstrapState
from dwd.features.audit.recording.core.queries import FormerKey
from dwd.features.audit.recording.core.status import unavailable
from dwd.meta.client import MetaClient
from dwd.meta.core.audit.commands import RENEWAL_VERSION
from dwd.meta.core.command_versions import too_early
from dwd.meta.records import Kept, Records
from dwd.net.keys.keyring import Keyring

FORMER_KEYS_MAX = 100
_KEY_BYTES = 32
_TAG_MESSAGE = b"dwd audit vault 1\n"
"""The first key's signature of this is the secret of the vault's tags. It is kept behind each later key."""


@frozen
class SigningKey:
    private: Ed25519PrivateKey
    public: bytes
    tag_secret: bytes
    former: tuple[FormerKey, ...]
    revision: int

    def vouched(self, root: Root) -> Root | None:
        """Returns the root with this key's signature, or None if it bears none that is valid for its number."""
        if root.signed_by(self.public):
            return root
        valid = (one.public for one in self.former if one.last_root is None or root.number <= one.last_root)
        return replace(root, signature=self.private.sign(root.message)) if any(map(root.signed_by, valid)) else None

    def __repr__(self) -> str:
        return f"SigningKey({self.public.hex()})"


class Keys:
    """Every call raises Unavailable before there is a trail."""

    def __init__(self, *, meta: MetaClient, ring: Keyring, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._records = Records(KEY_KIND, BootstrapState, meta=meta, clock=clock, ring=ring)
        self._key: SigningKey | None = None

    def known(self) -> SigningKey:
        """Returns the newest key that this node knows. It needs no quorum."""
        for kept in self._records.known(self._meta.view):
            if self._key is None or kept.revision > self._key.revision:
                self._key = self._opened(kept)
        if self._key is None:
            raise unavailable(exists=False)
        return self._key

    async def fresh(self) -> SigningKey:
        """Returns the key as control has it now."""
        self._key = self._opened(await self._find())
        return self._key

    async def rotate(self) -> None:
        """Puts a new key in the place of the present one. Call `bound` next. Raises Conflict, InvalidArgument."""
        if self._meta.version(CONTROL_GROUP) < RENEWAL_VERSION:
            raise too_early("a new key for the audit trail", RENEWAL_VERSION)
        kept = await self._find()
        old = self._opened(kept)
        if len(old.former) >= FORMER_KEYS_MAX:
            raise InvalidArgument("audit.keys", f"the key of the trail can be rotated at most {FORMER_KEYS_MAX} times")
        former = (*old.former, FormerKey(public=old.public, retired_ms=self._clock.unix_ms()))
        secret = Ed25519PrivateKey.generate().private_bytes_raw() + old.tag_secret
        await self._records.put(NAME, replace(kept.value, former=former), expected=kept.revision, secret=secret)

    async def bound(self, seen: SigningKey, roots: int) -> None:
        """Gives former keys their last root. `roots` is how many the trail had at a moment after `seen` was read."""
        kept = await self._find()
        former = tuple(replace(one, last_root=roots) if one.last_root is None else one for one in seen.former)
        await self._records.put(NAME, replace(kept.value, former=former), expected=seen.revision)
        await self.fresh()

    async def _find(self) -> Kept[BootstrapState]:
        if (kept := await self._records.find(NAME)) is None:
            raise unavailable(exists=False)
        return kept

    def _opened(self, kept: Kept[BootstrapState]) -> SigningKey:
        secret = self._records.secret(kept)
        private = Ed25519PrivateKey.from_private_bytes(secret[:_KEY_BYTES])
        return SigningKey(
            private=private,
            public=private.public_key().public_bytes_raw(),
            tag_secret=secret[_KEY_BYTES:] or private.sign(_TAG_MESSAGE),
            former=kept.value.former,
            revision=kept.revision,
        )
