"""Renews HashiCorp Vault tokens, and periodically tests the encryption keys that are kept in Vault.

The tests let the node report an unavailable key before clients notice it.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import join_first_few
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import NamedKeyRow, Standing
from dwd.net.keys import vault
from dwd.net.keys.keyring import Keyring
from dwd.objects.vault.logins import SharedLogins
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import Progress

CHECK_SECONDS = 60.0
CHECKS_AT_ONCE = 16
_UNAVAILABLE = metrics.gauge(
    "dwd.keys.vault.unavailable",
    "Enabled named keys that this node cannot fetch from Vault",
    "{key}",
    needed_by=Audience.ON_CALL,
)
_EXPIRING = metrics.gauge(
    "dwd.keys.vault.expiring",
    "Named keys whose Vault token expires within a week and cannot be renewed",
    "{key}",
    needed_by=Audience.ON_CALL,
)
EXPIRING_SECONDS = 7 * 24 * 3_600


@dataclass(slots=True)
class _Check:
    due_at: float = 0.0
    failure: str = ""
    is_expiring: bool = False


class VaultWorker:
    """A worker that checks Vault keys on every node. Its last error names the unavailable keys."""

    name = "keys.vault"

    def __init__(self, meta: MetaClient, ring: Keyring, clock: Clock) -> None:
        self._meta, self._ring, self._clock = meta, ring, clock
        self._logins = SharedLogins(meta, ring, clock)
        self._checks: dict[NamedKeyRow, _Check] = {}
        self._has_gauges = False

    @property
    def idle_seconds(self) -> float:
        now = self._clock.monotonic()
        return max(0.5, min((check.due_at - now for check in self._checks.values()), default=CHECK_SECONDS))

    async def work(self) -> Progress:
        """Tests the keys that are due and renews their tokens. Raises Unavailable if a key cannot be fetched."""
        rows = [row for row in self._meta.view.named_keys().values() if vault.is_in_vault(row.sealed_key)]
        keys = {row: vault.open_vault_key(self._ring, row.name, row.sealed_key) for row in rows}
        self._checks = {row: self._checks.get(row, _Check()) for row in rows}
        if rows and not self._has_gauges:
            self._has_gauges = True
            _ = _UNAVAILABLE.watch(lambda: sum(bool(check.failure) for check in self._checks.values()))
            _ = _EXPIRING.watch(lambda: sum(check.is_expiring for check in self._checks.values()))
        due = [row for row, check in self._checks.items() if check.failure or check.due_at <= self._clock.monotonic()]
        for start in range(0, len(due), CHECKS_AT_ONCE):
            _ = await asyncio.gather(*(self._check_key(row, keys[row]) for row in due[start : start + CHECKS_AT_ONCE]))
        if self._meta.leads(CONTROL_GROUP):
            with suppress(DwError):  # the next round tries again
                await self._logins.remove_unused(key.transit for key in keys.values())
        if failures := {row.name: check.failure for row, check in self._checks.items() if check.failure}:
            message = f"cannot fetch {join_first_few(list(failures))}: {next(iter(failures.values()))}"
            raise Unavailable(vault.KMS_UNAVAILABLE, message)
        return Progress.IDLE

    async def _check_key(self, row: NamedKeyRow, key: vault.VaultKey) -> None:
        """Tests an enabled key and renews its token.

        A disabled key's token is renewed too, so that the key can be enabled again.
        """
        check, seconds = self._checks[row], min(CHECK_SECONDS, key.cache_seconds)
        try:
            if row.standing is Standing.ENABLED:
                _ = await vault.unwrap(key, self._logins.get_token)
            check.failure = ""
        except Unavailable as error:
            check.failure = error.message
        with suppress(Unavailable):  # a token may lack the right to look itself up
            lease = await vault.renew_token(key.transit, await self._logins.get_token(key.transit))
            check.is_expiring = lease.is_final and lease.seconds < EXPIRING_SECONDS and not key.transit.role_id
            if lease.seconds and not lease.is_final:
                seconds = min(seconds, lease.seconds / 3)
        check.due_at = self._clock.monotonic() + seconds
