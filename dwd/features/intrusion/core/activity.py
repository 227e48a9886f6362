"""Counts the requests that one node has seen since its last report.

Invariants: memory is bounded whatever clients send, and failures never displace successful requests. Only a checksum of
an unknown key is kept, because it may be a secret that was typed into the wrong field.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from zlib import crc32

from dwd.base.frozen import frozen

USES_MAX = 1_000
"""Above half of this, unsigned requests get no new rows. Above all of it, signed ones are counted without a bucket."""
_ROOM = {False: (USES_MAX, USES_MAX * 5 // 4), True: (USES_MAX * 3 // 2, USES_MAX * 7 // 4)}
"""The row counts up to which a signed request keeps its bucket, and its address. Harmful ones have a reserve."""
ADDRESSES_MAX = 250
KEYS_MAX = 64
"""The limit on existing keys, and on unknown ones, for one address in one report."""


@dataclass(slots=True, kw_only=True)
class Use:
    """What one caller did from one address in one bucket. `who` is empty for requests without a signature."""

    who: str = ""
    credential: str = ""
    address: str = ""
    bucket: str = ""
    presigned: bool = False
    requests: int = 0
    deletes: int = 0
    scrambled: int = 0
    """An estimate of the objects that were read and then overwritten with random bytes."""
    listed: bool = False
    regranted: bool = False
    """The policy or the access list of the bucket was changed."""


@dataclass(slots=True, kw_only=True)
class Failures:
    """The failed sign-ins from one address."""

    address: str
    count: int = 0
    keys: dict[str, int] = field(default_factory=dict)
    """How often each key that exists was given with a wrong secret."""
    unknown: set[int] = field(default_factory=set)


@frozen
class Report:
    uses: tuple[Use, ...] = ()
    failures: tuple[Failures, ...] = ()


class ActivityCounts:
    """The counts for the next report. `missed` counts the requests that did not fit."""

    def __init__(self) -> None:
        self._uses: dict[tuple[str, str, str, str, bool], Use] = {}
        self._failures: dict[str, Failures] = {}
        self.missed = 0

    def __bool__(self) -> bool:
        return bool(self._uses or self._failures)

    def is_urgent(self) -> bool:
        """Returns whether it holds anything but plain reads and writes."""
        return bool(self._failures) or any(use.deletes or use.scrambled for use in self._uses.values())

    def use(self, who: str, credential: str, address: str, bucket: str, presigned: bool, harmful: bool = False) -> Use:
        """Returns the row in which to count a request. A `harmful` one has deleted, scrambled or changed access."""
        row = (who, credential, address, bucket, presigned)
        if (found := self._uses.get(row)) is not None:
            return found
        rows, (with_bucket, with_address) = len(self._uses), _ROOM[harmful]
        if rows >= (2 * USES_MAX if who else USES_MAX // 2) and not (who and (address or bucket)):
            self.missed += 1
            return Use()
        if bucket and rows >= with_bucket:
            return self.use(who, credential, address, "", presigned, harmful)
        if address and rows >= with_address:
            return self.use(who, credential, "", "", presigned, harmful)
        shown = bucket if bucket.isascii() and bucket.isprintable() else ascii(bucket)
        made = Use(who=who, credential=credential, address=address, bucket=shown[:64], presigned=presigned)
        self._uses[row] = made
        return made

    def fail(self, address: str, credential: str, *, exists: bool) -> None:
        """Counts a sign-in with a wrong secret, or with a key that does not exist."""
        failures = self._failures.get(address)
        if failures is None:
            if len(self._failures) >= ADDRESSES_MAX:
                self.missed += 1
                return
            failures = self._failures[address] = Failures(address=address)
        failures.count += 1
        if not exists:
            if len(failures.unknown) < KEYS_MAX:
                failures.unknown.add(crc32(credential.encode(errors="replace")))
        elif credential in failures.keys or len(failures.keys) < KEYS_MAX:
            failures.keys[credential] = failures.keys.get(credential, 0) + 1

    def take(self) -> Report:
        """Returns the counts and resets them."""
        report = Report(uses=tuple(self._uses.values()), failures=tuple(self._failures.values()))
        self._uses, self._failures = {}, {}
        return report
