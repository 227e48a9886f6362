"""Proposes commands in Raft client sessions, so that a retried command is applied only once.

Each process registers its own session with each group.

Source: Ongaro's thesis, section 6.3.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from dwd.base.clock import Clock, Rng
from dwd.base.errors import Busy, DeadlineExceeded, DwError, NoSpace, OutcomeUnknown, WrongShard
from dwd.base.ids import ID_BITS, GroupId
from dwd.base.notifications import RequestOrigin
from dwd.meta.codec import encode_envelope
from dwd.meta.core.apply import Command, Envelope, RegisterSession
from dwd.meta.core.command_versions import needed_version, require_version
from dwd.meta.core.fencing import Fence
from dwd.meta.core.idempotency import Once
from dwd.meta.core.outcome import Outcome
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.sessions import WINDOW_MAX
from dwd.meta.core.shard.resharding.bounds import make_closed_error
from dwd.meta.core.stored_texts import reword_error
from dwd.meta.core.versions import OLDEST
from dwd.meta.disk.reclaiming import SpaceWaiter
from dwd.meta.router import Router

IN_FLIGHT_MAX = WINDOW_MAX // 2
"""The most pending commands from this process to one group. Beyond it, callers get Busy."""
EXPIRED = "meta.session_expired"
EXPIRED_RETRIES_MAX = 3
STALE = "meta.session_stale"
STALE_RETRIES_MAX = 8
"""The most attempts to register a session.

An attempt can fail when the session table is full and other registrations are evicting sessions.
"""


class _Session:
    """Tracks a session's pending sequence numbers. The group may discard the results below `get_lowest_pending`."""

    def __init__(self, session: int) -> None:
        self.session = session
        self._next = 0
        self._in_flight: dict[int, None] = {}

    def begin(self) -> int:
        if len(self._in_flight) >= IN_FLIGHT_MAX or self._next >= self.get_lowest_pending() + IN_FLIGHT_MAX:
            raise Busy("meta.in_flight", f"too many pending commands (limit: {IN_FLIGHT_MAX})")
        sequence = self._next
        self._next += 1
        self._in_flight[sequence] = None
        return sequence

    def end(self, sequence: int) -> None:
        del self._in_flight[sequence]

    def get_lowest_pending(self) -> int:
        """Returns the lowest pending sequence number, or the next number if no command is pending."""
        return next(iter(self._in_flight), self._next)


class Proposer:
    """Manages sessions and proposes commands. Each process has one instance, used on its event loop."""

    def __init__(
        self,
        router: Router,
        rng: Rng,
        clock: Clock,
        *,
        known_to: Callable[[GroupId], int] = lambda _group: OLDEST,
        admit: Callable[[GroupId, Command], None] = lambda _group, _command: None,
        check: Callable[[GroupId, Envelope], None] | None = None,
        space_waiter: SpaceWaiter | None = None,
        mark_for_trash: Callable[[GroupId, Command, float], Awaitable[int]] | None = None,
    ) -> None:
        """Creates a proposer. `known_to` returns the highest version that every member of a group supports.

        `admit` may raise to refuse a command, and `check` may raise to refuse its envelope.
        `mark_for_trash` also takes the deadline, and returns `Envelope.trash`.
        """
        self._check = check
        self._mark_for_trash = mark_for_trash
        self._admit, self._space_waiter = admit, space_waiter
        self._known_to = known_to
        self._router = router
        self._rng = rng
        self._clock = clock
        self._sessions: dict[GroupId, _Session] = {}
        self._registering: dict[GroupId, asyncio.Lock] = {}

    async def propose(
        self,
        group: GroupId,
        command: Command,
        *,
        deadline: float,
        fence: Fence | None = None,
        once: Once | None = None,
        origin: RequestOrigin | None = None,
        owner: Callable[[], GroupId] | None = None,
        seen_version: int = OLDEST,
    ) -> Receipt:
        """Proposes the command and returns its receipt.

        Raises the group's refusal, whatever `Router.propose` raises, or Conflict if a member may not support the
        command yet. WrongShard means that the shard was closed by a split or merge, and did not apply the command.

        `owner` returns the shard that now owns the command's key. If `group` closes while the outcome is unknown, the
        command is resent there. That shard has inherited the sessions, so it does not apply the command twice.
        `seen_version` is a version that the group has already reported to the caller as being in use.
        """
        if (version := needed_version(command, once=once is not None)) > seen_version:
            require_version(command, self._known_to(group), once=once is not None)
        trash = await self._prepare(group, command, deadline)
        for _ in range(EXPIRED_RETRIES_MAX):
            session = self._sessions.get(group) or await self._ensure_session(group, deadline)
            sequence = session.begin()
            try:
                envelope = Envelope(
                    session=session.session,
                    sequence=sequence,
                    lowest=session.get_lowest_pending(),
                    version=version,
                    command=command,
                    fence=fence,
                    once=once,
                    origin=origin,
                    trash=trash,
                )
                payload = encode_envelope(envelope)
                if self._check is not None:
                    self._check(group, envelope)
                outcome, ambiguous = await self._router.propose(group, payload, deadline=deadline)
                if isinstance(outcome, WrongShard):
                    self._forget(group, session)
                    outcome = (
                        await self._resend_to_child_shard(group, payload, owner, deadline)
                        if ambiguous
                        else make_closed_error(group)
                    )
            finally:
                session.end(sequence)
            if isinstance(outcome, Receipt):
                return outcome
            if outcome.code != EXPIRED:
                raise _copy_error(outcome)
            self._forget(group, session)
            if ambiguous:
                raise OutcomeUnknown("meta.outcome_unknown", "the session expired while the command was in flight")
        raise Busy("meta.sessions", "the group evicts sessions before they can be used")

    async def _prepare(self, group: GroupId, command: Command, deadline: float) -> int:
        """Waits until the command is admitted, and returns `Envelope.trash`. Raises NoSpace."""
        try:
            self._admit(group, command)
        except NoSpace as refusal:
            if self._space_waiter is None:
                raise
            await self._space_waiter.recheck(partial(self._admit, group, command), refusal, deadline)
        return await self._mark_for_trash(group, command, deadline) if self._mark_for_trash else 0

    async def _resend_to_child_shard(
        self, group: GroupId, payload: bytes, owner: Callable[[], GroupId] | None, deadline: float
    ) -> Outcome:
        """Resends the command's envelope to the shard that replaced the closed shard, and returns the outcome.

        Any failure raises OutcomeUnknown, because the command may have been applied.
        """
        unknown = OutcomeUnknown("meta.outcome_unknown", "the shard closed while the command was in flight")
        try:
            while owner is not None:
                await self._router.wait_until_replaced(group, deadline=deadline)
                group = owner()
                outcome, _ = await self._router.propose(group, payload, deadline=deadline)
                if not isinstance(outcome, WrongShard):
                    return outcome
        except DwError as error:
            raise unknown from error
        raise unknown

    async def _ensure_session(self, group: GroupId, deadline: float) -> _Session:
        """Returns the group's session, registering one if needed.

        Registration is safe to retry because this node picks the session ID. Only one caller registers at a time, and
        each of the others waits at most until its own deadline.
        """
        lock = self._registering.setdefault(group, asyncio.Lock())
        try:
            async with asyncio.timeout(max(0.0, deadline - self._clock.monotonic())):
                _ = await lock.acquire()
        except TimeoutError as error:
            raise DeadlineExceeded("meta.no_session", f"timed out opening a session with group {group}") from error
        try:
            existing = self._sessions.get(group)
            if existing is not None:
                return existing
            session = self._sessions[group] = await self._register_session(group, deadline)
            return session
        finally:
            lock.release()

    async def _register_session(self, group: GroupId, deadline: float) -> _Session:
        known_index = 0
        for _ in range(STALE_RETRIES_MAX):
            session = _Session(self._rng.bits(ID_BITS) | 1)
            envelope = Envelope(
                session=session.session,
                sequence=known_index,
                lowest=known_index,
                version=OLDEST,
                command=RegisterSession(),
            )
            outcome, _ = await self._router.propose(group, encode_envelope(envelope), deadline=deadline)
            if not isinstance(outcome, DwError):
                return session
            if isinstance(outcome, WrongShard):
                raise make_closed_error(group)
            reported_index = outcome.fields.get("index")
            if outcome.code != STALE or not isinstance(reported_index, int):
                raise _copy_error(outcome)
            known_index = reported_index
        raise Busy("meta.sessions", "the group evicts sessions faster than they can be registered")

    def _forget(self, group: GroupId, session: _Session) -> None:
        if self._sessions.get(group) is session:
            del self._sessions[group]


def require_conclusive(outcome: Outcome, *, ambiguous: bool) -> Outcome:
    """Returns the outcome if it shows whether the command was applied, and raises OutcomeUnknown otherwise.

    `ambiguous` means that an earlier attempt may have been applied. If the shard has since closed or the session has
    expired, the outcome says nothing about that earlier attempt.
    """
    if ambiguous and isinstance(outcome, DwError) and (isinstance(outcome, WrongShard) or outcome.code == EXPIRED):
        raise OutcomeUnknown(
            "meta.outcome_unknown", "the session or the shard was closed while the command was in flight"
        )
    return outcome


def _copy_error(error: DwError) -> DwError:
    """Returns a reworded copy of the error, because several callers may share one outcome."""
    return reword_error(error)
