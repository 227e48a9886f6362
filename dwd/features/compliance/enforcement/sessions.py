"""Logs off idle operators and tokens.

Each node tracks activity in memory, and saves it to the control Raft group later.

Invariant: a session never outlasts the idle limit.

A session may end early on another node or after a restart, because its latest activity was not saved yet. It ends early
by at most a fifteenth of the limit, plus one worker interval.
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError, PermissionDenied
from dwd.base.formats.compliance import CheckId, Framework
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.units import format_period
from dwd.features.compliance.enforcement.core.switches import refusal
from dwd.features.compliance.enforcement.second_factors import SecondFactors
from dwd.features.compliance.settings import LOGOFF
from dwd.meta.client import MetaClient
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.meta.records import Records
from dwd.runtime.worker import Progress

KIND = "compliance.session"
WRITES_PER_LIMIT = 15
ASK_SECONDS = 2.0
SIGN_IN_HEADER = "x-dwd-sign-in"
_AGAIN = (
    f"sign in again: run `dwctl compliance sign-in`, or send one HTTP request with the header `{SIGN_IN_HEADER}: yes`"
)


@frozen
class Use:
    at_ms: int


class Sessions:
    """Tracks the activity of sessions, and saves it as a background worker.

    A session's subject is "operator/NAME" or "token/ID". A subject's first request signs it in, unless it has
    enrolled a second factor.
    """

    name = "compliance.sessions"
    idle_seconds = 10.0

    def __init__(self, *, meta: MetaClient, clock: Clock, factors: SecondFactors | None = None) -> None:
        self._meta, self._clock, self._factors = meta, clock, factors
        self._records = Records(KIND, Use, meta=meta, clock=clock)
        self._unsaved: dict[str, int] = {}
        self.canaries: dict[str, int] = {}
        """When the subject of a running self-test was last active. This is never saved to the control group."""

    @property
    def limit_ms(self) -> int:
        return LOGOFF.effective_value(self._meta.view.topology()) * 1_000

    def is_enrolled(self, subject: str) -> bool:
        """Returns whether the subject needs a one-time code to start a session."""
        return self._factors is not None and self._factors.find(subject) is not None

    async def require_active(self, subject: str) -> None:
        """Raises PermissionDenied unless the enrolled subject has a session. Does not extend the session."""
        if not self._is_active(subject):
            await self._refresh(subject)
        if not self._is_active(subject) and self.is_enrolled(subject):
            hint = "enter the code from your authenticator, or run `dwctl compliance sign-in --code CODE`"
            raise PermissionDenied("totp.required", f"{subject} must sign in with a one-time code", hint=hint)

    def record_activity(self, subject: str, framework: Framework | None) -> Awaitable[None] | None:
        """Records a request by the subject, which extends its session.

        If the session seems expired, returns an awaitable that rechecks it, and raises PermissionDenied if it has
        expired.
        """
        if self._is_active(subject):
            self._mark_active(subject)
            return None
        return self._recheck_session(subject, framework)

    async def sign_in_with_code(self, subject: str, framework: Framework | None, code: str) -> None:
        """Starts a session if `SecondFactors.verify` accepts the code. Without a code, this is `sign_in`."""
        if code and self._factors is not None:
            await self._factors.verify(subject, code)
            await self.start(subject)
        else:
            await self.sign_in(subject, framework)

    async def sign_in(self, subject: str, framework: Framework | None = None) -> None:
        """Starts or extends a session. Raises PermissionDenied.

        An enrolled subject can only extend one. If `framework` is given, the same holds for single sign-on.
        """
        if self.is_enrolled(subject):
            await self.require_active(subject)
        elif framework and self._sso_token_issued_ms(subject) and not self._is_active(subject):
            await self._recheck_session(subject, framework)
        await self.start(subject)

    async def start(self, subject: str) -> None:
        """Starts a session on all nodes, without asking for proof.

        Without a quorum the session starts on this node only, so that operators can still restore the quorum.
        """
        self._mark_active(subject)
        with suppress(DwError, TimeoutError):
            async with asyncio.timeout(ASK_SECONDS):
                await self._save(subject)

    async def work(self) -> Progress:
        """Saves the recent activity of each session whose stored time is due for an update."""
        for subject in list(self._unsaved):
            if self._clock.unix_ms() - self._saved_use_ms(subject) >= self.limit_ms // WRITES_PER_LIMIT:
                await self._save(subject)
        return Progress.IDLE

    async def sweep(self) -> None:
        """Removes the records of tokens that are gone."""
        async for record in self._records.each("token/"):
            if self._meta.view.api_token(record.name.split("/")[1]) is None:
                await self._records.remove(record.name)

    async def _refresh(self, subject: str) -> None:
        """Catches up with the control group, since another node may have just accepted a sign-in."""
        with suppress(DwError, TimeoutError):
            async with asyncio.timeout(ASK_SECONDS):
                await self._records.find(f"{subject}/")

    async def _recheck_session(self, subject: str, framework: Framework | None) -> None:
        await self._refresh(subject)
        if self._is_active(subject):
            self._mark_active(subject)
        elif self.is_enrolled(subject):
            hint = "run `dwctl compliance sign-in`, which asks for the code from your authenticator"
            raise refusal(CheckId.LOGOFF, framework, f"{subject} is logged off", hint=hint)
        elif self._local_use_ms(subject) or self._saved_use_ms(subject):
            what = f"the session of {subject} expired after {format_period(self.limit_ms // 1000)} of inactivity"
            hint = "sign in again: run `dwctl login`" if self._sso_token_issued_ms(subject) else _AGAIN
            raise refusal(CheckId.LOGOFF, framework, what, hint=hint)
        else:
            await self.start(subject)

    async def _save(self, subject: str) -> None:
        if used := self._unsaved.get(subject):
            await self._records.update(f"{subject}/", lambda old: Use(at_ms=max(used, old.at_ms if old else 0)))
            await self._records.find(f"{subject}/")
            if self._unsaved.get(subject) == used:
                del self._unsaved[subject]

    def _mark_active(self, subject: str) -> None:
        if subject not in self.canaries:
            self._unsaved[subject] = self._clock.unix_ms()

    def _is_active(self, subject: str) -> bool:
        ended_ms = self._clock.unix_ms() - self.limit_ms
        return self._local_use_ms(subject) > ended_ms or self._saved_use_ms(subject) > ended_ms

    def _local_use_ms(self, subject: str) -> int:
        if used_ms := self._unsaved.get(subject) or self.canaries.get(subject):
            return used_ms
        return 0 if self.is_enrolled(subject) else self._sso_token_issued_ms(subject)

    def _sso_token_issued_ms(self, subject: str) -> int:
        """Returns when the subject's token was issued by single sign-on, or 0 if the subject is no such token."""
        kind, _, name = subject.partition("/")
        row = self._meta.view.api_token(name) if kind == "token" else None
        return stamp_ms(row.created) if row is not None and row.created_by.startswith(SINGLE_SIGN_ON) else 0

    def _saved_use_ms(self, subject: str) -> int:
        return max((use.value.at_ms for use in self._records.read_local(self._meta.view, f"{subject}/")), default=0)
