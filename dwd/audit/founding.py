"""Makes the trail's key and its group, once, when control has reached the version for it.

    1. the leader of control keeps a new key in control, and names itself the founder
    2. the founder makes the group, with itself as the only voter
    3. the founder tells control that the group exists

Invariant: there is never a second group. Only the founder makes one, and it takes neither members nor records before
step 3. So a founder that loses its disk before then can begin anew, and one that was removed can be replaced.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.audit.core.standing import unavailable
from dwd.base.clock import Clock
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, NodeId, ReplicaId
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.migrations.commands import BY_FOUNDING
from dwd.meta.core.trail.commands import FOUNDED_KIND, VERSION
from dwd.meta.records import CALL_SECONDS, Records
from dwd.raft.core.types import Configuration, Member, MemberRole
from dwd.runtime.worker import Progress
from dwd.security.keyring import Keyring

KEY_KIND = "trail-key"
_ONE = "current"


@dataclass(frozen=True, slots=True, kw_only=True)
class Founding:
    node: int
    at_ms: int


class FoundingHost(Protocol):
    async def bootstrap(self, group: GroupId, configuration: Configuration) -> None: ...


class Founder:
    """Worker "audit.found". Changes of control wake it. It also gives out the key."""

    name = "audit.found"

    def __init__(self, *, node: NodeId, meta: MetaClient, host: FoundingHost, ring: Keyring, clock: Clock) -> None:
        self._node, self._meta, self._host, self._clock = node, meta, host, clock
        self._claims = Records(KEY_KIND, Founding, meta=meta, clock=clock, ring=ring)
        self._groups = Records(FOUNDED_KIND, Founding, meta=meta, clock=clock)
        self._key: Ed25519PrivateKey | None = None

    @property
    def idle_seconds(self) -> float:
        return 3600.0 if self._meta.has_trail() else 2.0

    async def work(self) -> Progress:
        if not self._meta.has_trail() and self._meta.version(CONTROL_GROUP) >= VERSION:
            await self._found()
        return Progress.IDLE

    def key(self) -> Ed25519PrivateKey:
        """Returns the key that signs the roots. It needs no quorum. Raises Unavailable before there is a trail."""
        if self._key is None:
            claims = self._claims.known(self._meta.view)
            if not claims:
                raise unavailable(exists=False)
            self._key = Ed25519PrivateKey.from_private_bytes(self._claims.secret(claims[0]))
        return self._key

    async def _found(self) -> None:
        own = Founding(node=self._node, at_ms=self._clock.unix_ms())
        claim = await self._claims.find(_ONE)
        if await self._groups.find(_ONE) is not None:  # this node's copy of control was behind
            return
        if claim is None or self._meta.view.topology().node(NodeId(claim.value.node)) is None:
            if not self._meta.leads(CONTROL_GROUP):
                return
            secret = None if claim else Ed25519PrivateKey.generate().private_bytes_raw()
            await self._claims.put(_ONE, own, expected=claim.revision if claim else ABSENT, secret=secret)
        elif claim.value.node != self._node:
            return
        voter = Member(node=self._node, replica=ReplicaId(self._meta.random_id()), role=MemberRole.VOTER)
        await self._host.bootstrap(AUDIT_GROUP, Configuration(members=(voter,)))
        for version in range(max(VERSION, self._meta.version(AUDIT_GROUP)), self._meta.version(CONTROL_GROUP)):
            await self._meta.set_version(
                AUDIT_GROUP, version + 1, deadline=self._clock.monotonic() + CALL_SECONDS, by=BY_FOUNDING
            )
        await self._groups.put(_ONE, own, expected=ABSENT)
