"""Counts wrong secrets on one node, so that lockouts can be short and narrow while guessing stays slow.

* The leader needs about two seconds to impose a lockout, in which a guesser could try thousands of secrets. So a node
  renews a recently ended lockout by itself, until the leader has had time to do so.
* A lockout covers presigned URLs only if enough different ones failed here with the same Host. So valid URLs survive a
  client with an outdated secret, one that retries a broken URL, and a proxy that changes Host.
"""

from collections.abc import Iterable
from dataclasses import field, replace

from dwd.base.frozen import frozen
from dwd.base.units import HOUR_SECONDS
from dwd.features.intrusion.core.cidr import host_and_network_of
from dwd.features.intrusion.core.detectors import WIDER, Detector
from dwd.features.intrusion.core.lockouts import REPEAT_MS, Lockout
from dwd.features.intrusion.core.settings import SHORT_LOCKOUT_SECONDS_MAX
from dwd.features.intrusion.core.windows import Counts

RENEWAL_MS = 15_000
LINKS_MAX = 400
"""The most failed links that a node tracks. More could evict a guesser's counts, so lockouts then cover all links."""
_ALL_LINKS = ""


@frozen
class Link:
    """The unverified signature of a presigned URL, and the Host header that came with it."""

    signature: str = field(repr=False)
    host: str


class LocalGuesses:
    """The recent wrong secrets that one node has seen, and the lockouts that it has renewed for them."""

    def __init__(self) -> None:
        self._stored: dict[str, Lockout] = {}
        self._renewed: dict[Lockout, Lockout] = {}
        self._since_end = Counts(HOUR_SECONDS)
        self._signatures = Counts(HOUR_SECONDS)
        self._links = Counts(SHORT_LOCKOUT_SECONDS_MAX)

    def apply_renewals(self, lockouts: Iterable[Lockout]) -> list[Lockout]:
        """Returns the stored lockouts with this node's renewals. A renewal ends if its lockout changes or is lifted."""
        self._stored = {lockout.subject.name: lockout for lockout in lockouts}
        self._renewed = {old: new for old, new in self._renewed.items() if self._stored.get(old.subject.name) == old}
        return [self._renewed.get(lockout, lockout) for lockout in self._stored.values()]

    def count_signature(self, credential: str, link: Link, now_ms: int) -> bool:
        """Counts a wrong signature. Returns false for a repeat, which tests no new secret."""
        return self._signatures.add(str(hash((credential, link.signature))), 1, now_ms) == 1

    def count_link(self, credential: str, address: str, link: Link, limit: int, now_ms: int) -> None:
        """Uses up one of the tries that `may_try_link` allows."""
        if self.may_try_link(credential, address, link, limit, now_ms):
            for name in (*_name_link_counts(credential, address, link), _ALL_LINKS):
                _ = self._links.add(name, 1, now_ms)

    def may_try_link(self, credential: str, address: str, link: Link, limit: int, now_ms: int) -> bool:
        """Returns whether so few presigned URLs have failed that this one is verified despite a lockout."""
        of_host, of_all = _name_link_counts(credential, address, link)
        limits = {of_host: limit, of_all: limit * WIDER, _ALL_LINKS: LINKS_MAX}
        return all(self._links.total(name, now_ms) < most for name, most in limits.items())

    def count_guess(self, credential: str, address: str, limit: int, now_ms: int) -> bool:
        """Counts a wrong secret, and returns whether that renewed a lockout."""
        for place in host_and_network_of(address):
            last = self._stored.get(f"{credential}@{place}")
            if last is None or last.detector is not Detector.BRUTE_FORCE or not 0 <= now_ms - last.until_ms < REPEAT_MS:
                continue
            if self._since_end.add(f"{last.subject.name} {last.until_ms}", 1, now_ms) % limit == 0:
                self._renewed[last] = replace(last, until_ms=now_ms + RENEWAL_MS)
                return True
        return False


def _name_link_counts(credential: str, address: str, link: Link) -> tuple[str, str]:
    name = f"{credential}@{host_and_network_of(address)[1]}"
    return f"{name} {hash(link.host)}", name
