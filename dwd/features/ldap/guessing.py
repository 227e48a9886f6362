"""Limits wrong passwords per account and per address. The usual people of a shared address are spared."""

import math
import threading

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.validation.rates import CALLERS_MAX, Rate, Rates
from dwd.runtime.observability.metrics import Audience, counter

FROM_ONE_ADDRESS = Rate(per_second=1 / 60, burst=5)
FROM_NEW_ADDRESSES = Rate(per_second=1 / 30, burst=10)
"""Shared by all addresses from which the account has not signed in. A guesser cannot block the others."""
ON_NEW_ACCOUNTS = Rate(per_second=1 / 6, burst=50)
"""Shared by all accounts that have not signed in from the address."""
REFUSED = counter(
    "dwd.ldap.refused",
    "LDAP sign-ins with a wrong name or password, or for a disabled account",
    "{request}",
    needed_by=Audience.ON_CALL,
)


class GuessLimiter:
    """The recent failures on one node. Any thread may call it."""

    def __init__(self, clock: Clock, *, limits_addresses: bool = True) -> None:
        self._clock, self._lock = clock, threading.Lock()
        self._pairs, self._accounts = Rates(FROM_ONE_ADDRESS), Rates(FROM_NEW_ADDRESSES)
        self._addresses, self._limits_addresses = Rates(ON_NEW_ACCOUNTS), limits_addresses
        self._familiar: dict[str, None] = {}

    def check(self, account: str, address: str) -> None:
        """Raises Busy if the password must not be tried now."""
        pair, now = f"{address} {account}", self._clock.monotonic()
        with self._lock:
            shared = max(self._accounts.peek(account, now), self._addresses.peek(address, now))
            _require_no_wait(max(self._pairs.peek(pair, now), 0 if pair in self._familiar else shared))

    def check_address(self, address: str) -> None:
        """Raises Busy if the address must not try a new account now."""
        with self._lock:
            _require_no_wait(self._addresses.peek(address, self._clock.monotonic()))

    def record_failure(self, account: str, address: str) -> None:
        pair, now = f"{address} {account}", self._clock.monotonic()
        with self._lock:
            REFUSED.add()
            self._pairs.charge(pair, now)
            self._accounts.charge(account, now)
            if self._limits_addresses and pair not in self._familiar:
                self._addresses.charge(address, now)

    def record_success(self, account: str, address: str) -> None:
        with self._lock:
            self._familiar[f"{address} {account}"] = None
            if len(self._familiar) > CALLERS_MAX:
                del self._familiar[next(iter(self._familiar))]


def _require_no_wait(seconds: float) -> None:
    if wait := math.ceil(seconds):
        raise Busy("ldap.attempts", f"too many wrong passwords: try again in {wait} s", retry_after_seconds=wait)
