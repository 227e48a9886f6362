"""Limits wrong passwords per account. No address is ever blocked as a whole, because many people may share it."""

from __future__ import annotations

import math
import threading

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.validation.rates import CALLERS_MAX, Rate, Rates

FROM_ONE_ADDRESS = Rate(per_second=1 / 60, burst=5)
FROM_NEW_ADDRESSES = Rate(per_second=1 / 30, burst=10)
"""Shared by all addresses from which the account has not signed in. A guesser cannot block the others."""


class GuessLimiter:
    """The recent failures on one node. Any thread may call it."""

    def __init__(self, clock: Clock) -> None:
        self._clock, self._lock = clock, threading.Lock()
        self._pairs, self._accounts = Rates(FROM_ONE_ADDRESS), Rates(FROM_NEW_ADDRESSES)
        self._familiar: dict[str, None] = {}

    def check(self, account: str, address: str) -> None:
        """Raises Busy if the password must not be tried now."""
        pair, now = f"{address} {account}", self._clock.monotonic()
        with self._lock:
            shared = 0 if pair in self._familiar else self._accounts.peek(account, now)
            wait = math.ceil(max(self._pairs.peek(pair, now), shared))
        if wait:
            raise Busy("ldap.attempts", f"too many wrong passwords: try again in {wait} s", retry_after_seconds=wait)

    def record_failure(self, account: str, address: str) -> None:
        with self._lock:
            self._pairs.charge(f"{address} {account}", self._clock.monotonic())
            self._accounts.charge(account, self._clock.monotonic())

    def record_success(self, account: str, address: str) -> None:
        with self._lock:
            self._familiar[f"{address} {account}"] = None
            if len(self._familiar) > CALLERS_MAX:
                del self._familiar[next(iter(self._familiar))]
