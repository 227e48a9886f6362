"""Defines the account and bucket data that intrusion detection needs.

This includes each account's known networks, from which it recently signed in. By default, failed sign-ins cannot lock
an account out of those networks.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS

NETWORKS_MAX = 32
"""The most known networks per account. At this limit, no network is added until an old one expires."""
NEW_MS = DAY_SECONDS * 1000
"""A network counts as new for this long after its first use."""
RENEW_MS = 7 * DAY_SECONDS * 1000
"""The interval at which a network's time of last use is updated. It is long, so steady traffic causes few writes."""
FORGET_MS = 90 * DAY_SECONDS * 1000


@frozen
class Network:
    network: str
    first_ms: int
    last_ms: int


@frozen
class KnownNetworks:
    """An account's known networks. `since_ms` is the time of the account's first request, or 0.

    The control Raft group stores them.
    """

    since_ms: int = 0
    networks: tuple[Network, ...] = ()

    def knows(self, network: str, now_ms: int) -> bool:
        return any(entry.network == network for entry in self.recent(now_ms))

    def is_new(self, network: str, now_ms: int, *, learning_seconds: int) -> bool:
        """Returns whether the account first used the network within the last day.

        A network is never new if it was first used within `learning_seconds` of the account's first request.
        """
        after_ms = max(self.since_ms + learning_seconds * 1000, now_ms - NEW_MS)
        return any(entry.network == network and entry.first_ms > after_ms for entry in self.networks)

    def with_use(self, network: str, now_ms: int) -> KnownNetworks:
        """Returns a copy that records a request from `network`, or `self` if nothing needs to be stored."""
        recent = self.recent(now_ms)
        known = next((entry for entry in recent if entry.network == network), None)
        if known is None and len(recent) < NETWORKS_MAX:
            learnt = Network(network=network, first_ms=now_ms, last_ms=now_ms)
            return KnownNetworks(since_ms=self.since_ms or now_ms, networks=(*recent, learnt))
        if known is None or now_ms - known.last_ms < RENEW_MS:
            return self
        return replace(
            self, networks=tuple(replace(entry, last_ms=now_ms) if entry is known else entry for entry in recent)
        )

    def recent(self, now_ms: int) -> tuple[Network, ...]:
        return tuple(entry for entry in self.networks if now_ms - entry.last_ms < FORGET_MS)


@frozen
class Credential:
    """An access key or a token that is enabled and not expired."""

    who: str
    created_ms: int
    admin_since_ms: int = 0
    """The creation time of the credential's account, or 0 if the account is not an administrator."""
    is_generated: bool = False
    """Whether the cluster is known to have generated the secret, which then cannot be guessed."""


class Directory(Protocol):
    """Looks up accounts and buckets in this node's copy of the control group, without waiting."""

    def credential(self, claimed: str) -> Credential | None:
        """Returns the access key or token with this ID, or None if it is unknown, disabled or expired."""
        ...

    def admins(self) -> Sequence[Credential]:
        """Returns the credentials of administrators."""
        ...

    def owner(self, bucket: str) -> str:
        """Returns the account that owns the bucket, or "" if the bucket does not exist."""
        ...

    def familiar(self, who: str) -> KnownNetworks:
        """Returns the networks from which the account is known to sign in."""
        ...
