"""Tracks the transaction of a PostgreSQL session.

Queries are read-only, so only changes to session settings can be committed or rolled back.
"""

from collections.abc import Mapping
from enum import Enum

from dwd.base.frozen import frozen
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.postgres.core.settings import get_session_setting, validate_setting

SAVEPOINTS_MAX = 256


class Status(Enum):
    """The transaction status. Each value is the byte that ReadyForQuery carries."""

    IDLE = b"I"
    OPEN = b"T"
    FAILED = b"E"


@frozen
class _Values:
    current: Mapping[str, str]
    lasting: Mapping[str, str]
    """The values that survive a commit, which exclude SET LOCAL changes."""


class Transaction:
    """Tracks a session's transaction. Without BEGIN it is implicit, and `commit_implicit` ends it at the next Sync."""

    def __init__(self, initial: Mapping[str, str], time_zones: Mapping[str, str]) -> None:
        self.status = Status.IDLE
        self.initial, self._time_zones = initial, time_zones
        self._values = self._committed = _Values(current=initial, lasting=initial)
        self._savepoints: list[tuple[str, _Values]] = []

    @property
    def settings(self) -> Mapping[str, str]:
        return self._values.current

    @property
    def depth(self) -> int:
        """The number of savepoints."""
        return len(self._savepoints)

    def set(self, name: str, value: str | None, *, local: bool = False) -> None:
        """Changes a setting. None restores the session's initial value. Raises NotFound or InvalidArgument."""
        if value is None or (name, value.lower()) == ("timezone", "local"):
            change = {name: self.initial[get_session_setting(name).name.lower()]}
        elif name == "timezone" and value.lower() in self._time_zones:
            change = {name: self._time_zones[value.lower()]}
        else:
            change = {name: validate_setting(name, value)}
        lasting = self._values.lasting
        self._values = _Values(current={**self.settings, **change}, lasting=lasting if local else {**lasting, **change})

    def reset_all(self) -> None:
        self._values = _Values(current=self.initial, lasting=self.initial)

    def end(self, *, commit: bool) -> None:
        if commit:
            self._committed = _Values(current=self._values.lasting, lasting=self._values.lasting)
        self.status, self._values = Status.IDLE, self._committed
        self._savepoints.clear()

    def commit_implicit(self) -> None:
        """Commits the implicit transaction. A transaction that was opened with BEGIN is left as it is."""
        if self.status is Status.IDLE:
            self.end(commit=True)

    def fail(self) -> None:
        if self.status is Status.IDLE:
            self.end(commit=False)
        else:
            self.status = Status.FAILED

    def add_savepoint(self, name: str) -> None:
        self._require_open()
        if len(self._savepoints) == SAVEPOINTS_MAX:
            raise Failure.TOO_LONG.error(
                f"a transaction can have at most {SAVEPOINTS_MAX} savepoints", hint="release some savepoints"
            )
        self._savepoints.append((name, self._values))

    def release(self, name: str) -> None:
        del self._savepoints[self._find_savepoint(name) :]

    def roll_back_to(self, name: str) -> None:
        del self._savepoints[self._find_savepoint(name) + 1 :]
        self.status, self._values = Status.OPEN, self._savepoints[-1][1]

    def _find_savepoint(self, name: str) -> int:
        self._require_open()
        indexes = [index for index, (saved, _) in enumerate(self._savepoints) if saved == name]
        if not indexes:
            raise Failure.NO_SUCH_SAVEPOINT.error(f"savepoint {name[:64]!r} does not exist")
        return indexes[-1]

    def _require_open(self) -> None:
        if self.status is Status.IDLE:
            raise Failure.NO_TRANSACTION.error("savepoints can only be used in a transaction")
