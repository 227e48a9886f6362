"""Keeps the keys in which a mirror's target still differs: those that failed, and those that it holds back."""

import json
from collections import Counter
from collections.abc import Iterable, Mapping
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.objects.transfer.core.progress import WHY_CHARACTERS_MAX

LISTED_BYTES_MAX = 24 * KIB
"""The room for keys in a mirror's record. Further keys are only counted, and the next check finds them again."""


class Cause(StrEnum):
    FAILED = "failed"
    FOREIGN = "foreign"
    """Others wrote the target's object."""
    DELETED = "deleted"
    """Others deleted the copy. It is held back only while there are foreign writes too."""


@frozen
class PendingKey:
    key: str
    cause: Cause
    why: str = ""


class Backlog:
    """A bounded set of pending keys. `unlisted` counts those that did not fit."""

    def __init__(self, listed: Iterable[PendingKey], unlisted: Mapping[Cause, int]) -> None:
        self.listed = {entry.key: entry for entry in listed}
        self.unlisted = Counter(unlisted)
        self._bytes = sum(map(_measure, self.listed.values()))

    def add(self, key: str, cause: Cause, why: str = "") -> bool:
        """Adds or replaces a key. Returns False if there is no room to list it."""
        self.remove(key)
        entry = PendingKey(key=key, cause=cause, why=why[:WHY_CHARACTERS_MAX])
        if self._bytes + (size := _measure(entry)) > LISTED_BYTES_MAX:
            self.unlisted[cause] += 1
            return False
        self.listed[key] = entry
        self._bytes += size
        return True

    def remove(self, key: str) -> None:
        if entry := self.listed.pop(key, None):
            self._bytes -= _measure(entry)

    def list_keys(self, cause: Cause) -> list[str]:
        return sorted(key for key, entry in self.listed.items() if entry.cause is cause)

    def count(self, *causes: Cause) -> int:
        return sum(len(self.list_keys(cause)) + self.unlisted[cause] for cause in causes)


def _measure(entry: PendingKey) -> int:
    return len(json.dumps({"key": entry.key, "cause": entry.cause, "why": entry.why}))
