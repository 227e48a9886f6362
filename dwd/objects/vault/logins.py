"""Shares one HashiCorp Vault token per AppRole among all processes of the cluster.

The token is stored in a record in the control group, which is the Raft group for cluster-wide state.

Vault locks a role after five failed logins, and resets that count only after 15 minutes without a failure. Therefore
only one process logs in at a time. If Vault refuses the login, the process records that, so that others do not repeat
it.

While the control group has no quorum, no process logs in, and each uses the last token that it saw. Nodes refuse S3
requests during that time anyway.

Hazard: if the control group has a quorum but no space for the record, logins cannot be coordinated. Each process then
logs in by itself, so that encrypted objects stay readable. With a wrong secret ID, these logins could lock the role.
Source: Vault's manual, "User lockout".
"""

import asyncio
import hashlib
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, DwError, NoSpace, Unavailable
from dwd.base.frozen import frozen
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Kept, Records
from dwd.net.keys import vault
from dwd.net.keys.keyring import Keyring
from dwd.net.keys.vault import Transit

KIND = "vault.login"
REFUSAL_SECONDS = 16 * 60
REFUSALS_MAX = 3
"""How many different secret IDs Vault may refuse for a role before logins are restricted.

After that, only the secret ID that last worked is tried, until REFUSAL_SECONDS have passed since the last refusal.
"""
CLAIM_SECONDS, POLL_SECONDS, WAIT_SECONDS = 15, 0.2, 60
REUSE_SECONDS = 30
"""How long a new token is reused even if Vault rejects it.

Vault returns the same error for an expired token and for a missing permission. Without this delay, a missing permission
would cause a new login for every request.
"""


@frozen
class LoginState:
    """The shared login state of one AppRole. `accepted` and `refused` hold digests of secret IDs.

    The token itself is stored separately, in the encrypted part of the same record.
    """

    claimed_unix_ms: int = 0
    issued_unix_ms: int = 0
    reuse_seconds: int = 0
    accepted: str = ""
    refused: tuple[str, ...] = ()
    refused_unix_ms: int = 0
    refusal: str = ""
    failed_unix_ms: int = 0
    failure: str = ""
    """Why Vault gave no answer to the last login."""


@dataclass(slots=True)
class _Role:
    state: LoginState = field(default_factory=LoginState)
    token: str = field(default="", repr=False)
    revision: int = ABSENT
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class SharedLogins:
    def __init__(self, meta: MetaClient, ring: Keyring, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._records = Records(KIND, LoginState, meta=meta, clock=clock, ring=ring)
        self._roles = defaultdict[str, _Role](_Role)

    async def get_token(self, transit: Transit, rejected: str = "") -> str:
        """Returns the shared token, logging in if needed.

        `rejected` is a token that Vault has just refused. Implements `vault.TokenSource`, and raises Unavailable.
        """
        if not transit.role_id:
            return transit.secret
        async with self._lock_role(transit) as role:
            while role.token in {"", rejected}:
                await self._reload_state(transit, role)
                is_new = self._is_within(role.state.issued_unix_ms, role.state.reuse_seconds)
                if role.token and (role.token != rejected or is_new):
                    break
                self._require_login_allowed(transit, role.state)
                if await self._try_login(transit, role):
                    break
            return role.token

    async def log_in(self, transit: Transit) -> None:
        """Logs in with an operator's secret ID at once, ignoring earlier refusals. Raises Unavailable."""
        async with self._lock_role(transit) as role:
            await self._reload_state(transit, role)
            while not await self._try_login(transit, role):
                await self._reload_state(transit, role)

    async def remove_unused(self, used: Iterable[Transit]) -> None:
        """Forgets the tokens of roles that are not in `used`. Those tokens then expire."""
        names = set(map(_build_role_name, used))
        for record in self._records.read_local(self._meta.view):
            changed_unix_ms = max(
                record.value.claimed_unix_ms, record.value.issued_unix_ms, record.value.refused_unix_ms
            )
            if record.name not in names and not self._is_within(changed_unix_ms, REFUSAL_SECONDS):
                _ = await self._records.remove(record.name, expected=record.revision)

    @asynccontextmanager
    async def _lock_role(self, transit: Transit) -> AsyncIterator[_Role]:
        role = self._roles[_build_role_name(transit)]
        try:
            async with asyncio.timeout(WAIT_SECONDS), role.lock:
                yield role
        except TimeoutError:
            raise Unavailable(vault.KMS_UNAVAILABLE, f"the login to Vault at {transit.address} timed out") from None

    def _require_login_allowed(self, transit: Transit, state: LoginState) -> None:
        refused, secret = self._list_refused(state), _digest(transit.secret)
        if secret in refused or (len(refused) >= REFUSALS_MAX and secret != state.accepted):
            pause = f"logins pause for {REFUSAL_SECONDS // 60} minutes, or until `dwctl keyring vault` succeeds"
            raise Unavailable(vault.KMS_UNAVAILABLE, f"{state.refusal}; {pause}")
        if self._is_within(state.failed_unix_ms, vault.RETRY_SECONDS):
            raise Unavailable(vault.KMS_UNAVAILABLE, state.failure)

    async def _try_login(self, transit: Transit, role: _Role) -> bool:
        """Takes the cluster-wide right to log in, and then logs in to Vault.

        Returns False, after a short wait, if another process is already logging in.
        """
        state, secret, now = replace(role.state, claimed_unix_ms=0), _digest(transit.secret), self._clock.unix_ms
        is_claimed = self._is_within(role.state.claimed_unix_ms, CLAIM_SECONDS)
        if is_claimed or not await self._save_state(transit, role, replace(state, claimed_unix_ms=now())):
            await asyncio.sleep(POLL_SECONDS)
            return False
        others = tuple(digest for digest in self._list_refused(state) if digest != secret)[-REFUSALS_MAX:]
        try:
            token, seconds = await vault.log_in(transit)
        except Unavailable as error:
            if vault.is_login_rejected(error):
                role.state = replace(state, refused=(*others, secret), refused_unix_ms=now(), refusal=error.message)
            else:
                role.state = replace(state, failed_unix_ms=now(), failure=error.message)
            _ = await self._save_state(transit, role, role.state)
            raise
        replaced, role.token, reuse = role.token, token, min(REUSE_SECONDS, seconds // 2)
        role.state = replace(state, issued_unix_ms=now(), reuse_seconds=reuse, accepted=secret, refused=others)
        _ = await self._save_state(transit, role, role.state)
        if replaced:
            await vault.revoke_token(transit, replaced)
        return True

    async def _reload_state(self, transit: Transit, role: _Role) -> None:
        """Reloads the role's state if its record has changed. Otherwise, unsaved local state is kept."""
        with suppress(DwError):
            if (record := await self._find_record(_build_role_name(transit), role.revision)) is None:
                role.revision = ABSENT
            elif record.revision != role.revision:
                role.state, role.revision = record.value, record.revision
                role.token = self._records.decrypt_secret(record).decode()

    async def _find_record(self, name: str, seen_revision: int) -> Kept[LoginState] | None:
        """Reads the login record from the control group.

        If the read fails, returns the local copy provided that it is newer than `seen_revision`. Otherwise, raises the
        error.
        """
        try:
            return await self._records.find(name)
        except DwError:
            for record in self._records.read_local(self._meta.view, name):
                if record.revision > seen_revision:
                    return record
            raise

    async def _save_state(self, transit: Transit, role: _Role, state: LoginState) -> bool:
        """Saves the state, and returns False only if another process wrote first.

        If the state claims the right to log in, a failure to save it raises Unavailable, unless the control group is
        full. Other failures are ignored.
        """
        try:
            await self._put_record(_build_role_name(transit), role, state)
        except DwError as error:
            if isinstance(error, Conflict) and error.code == "meta.record_changed":
                return False
            if state.claimed_unix_ms and not _is_out_of_capacity(error):
                failure = f"logins to Vault wait for the control group: {error.message}"
                role.state = replace(role.state, failed_unix_ms=self._clock.unix_ms(), failure=failure)
                raise Unavailable(vault.KMS_UNAVAILABLE, failure) from error
        return True

    async def _put_record(self, name: str, role: _Role, state: LoginState) -> None:
        """Stores the record, retrying while the control group is busy, so that other processes learn of a refusal.

        The timeout in `_lock_role` bounds the wait.
        """
        token = role.token.encode() or None
        while True:
            try:
                role.revision = await self._records.put(name, state, expected=role.revision, secret=token)
            except Busy as error:
                if _is_out_of_capacity(error):
                    raise
                await asyncio.sleep(POLL_SECONDS)
            else:
                return

    def _list_refused(self, state: LoginState) -> tuple[str, ...]:
        return state.refused if self._is_within(state.refused_unix_ms, REFUSAL_SECONDS) else ()

    def _is_within(self, unix_ms: int, seconds: float) -> bool:
        """Returns whether the time is within `seconds` of now. Far-future times from a wrong clock do not count."""
        return abs(self._clock.unix_ms() - unix_ms) < seconds * 1_000


def _is_out_of_capacity(error: DwError) -> bool:
    """Returns whether the error means that the control group is out of disk space or has reached its record limit."""
    return isinstance(error, NoSpace) or error.code == "meta.records"


def _build_role_name(transit: Transit) -> str:
    return _digest(f"{transit.address} {transit.namespace} {transit.auth_mount} {transit.role_id}")


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]
