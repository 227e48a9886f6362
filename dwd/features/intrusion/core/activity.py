"""Counts the requests that one node has seen since its last report to the leader of the control Raft group.

Invariants:
* memory is bounded, whatever clients send;
* failed sign-ins are counted separately, so a flood of them cannot crowd out the counts of successful requests;
* only a checksum of an unknown access key is kept, because it may be a secret that was typed into the wrong field.

This module also detects ransomware, which reads an object and then overwrites it with random-looking bytes. Only one in
every ONE_IN objects is tracked. A keyed hash of the object's name selects it, so an attacker cannot tell which objects
are tracked.
"""

import math
from collections import OrderedDict
from dataclasses import dataclass, field
from hashlib import blake2b
from zlib import crc32

from dwd.base.frozen import frozen

USES_MAX = 1_000
"""A soft limit on the number of `Use` rows in one report.

Above half the limit, unsigned requests get no new rows. Above the limit, signed requests are counted in less detail:
see _ROW_LIMITS.
"""
_ROW_LIMITS = {False: (USES_MAX, USES_MAX * 5 // 4), True: (USES_MAX * 3 // 2, USES_MAX * 7 // 4)}
"""Two limits on the number of rows, keyed by whether the request is harmful.

Beyond the first limit, a signed request is counted without its bucket. Beyond the second, it is also counted without
its address. Harmful requests, such as deletes, have higher limits.
"""
ADDRESSES_MAX = 250
KEYS_MAX = 64
"""The most access keys tracked per address and report. Existing and unknown keys each have this limit."""
ONE_IN = 5
SECRET_BYTES = 16
FOLLOWED_MAX = 4_096
SAMPLE_BYTES_MIN = 128
RANDOM_SHARE = 0.85
"""The threshold above which a sample of bytes counts as random.

The threshold applies to the sample's number of distinct byte values, divided by the number expected of random data.
For text, this ratio stays below two thirds.
"""
_COMPRESSED_MAGIC = (
    *(b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"BZh", b"\xfd7zXZ", b"\x04\x22\x4d\x18", b"\xff\x06\x00\x00sNaPpY"),
    *(b"PK\x03\x04", b"7z\xbc\xaf", b"Rar!", b"PAR1", b"ORC", b"Obj\x01", b"%PDF"),
    *(b"\xff\xd8\xff", b"\x89PNG", b"GIF8", b"RIFF", b"OggS", b"ID3", b"fLaC", b"\x1a\x45\xdf\xa3"),
)
"""The magic numbers that start compressed files.

Compressed data looks as random as encrypted data. The magic number tells them apart, because encryption destroys it.
"""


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
    """Whether the caller changed the bucket's policy or ACL."""


@dataclass(slots=True, kw_only=True)
class Failures:
    """The failed sign-ins from one address."""

    address: str
    count: int = 0
    keys: dict[str, int] = field(default_factory=dict)
    """The number of sign-ins with a wrong secret, for each existing access key."""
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
        """Returns whether the counts include failed sign-ins, deletes or suspected ransomware writes."""
        return bool(self._failures) or any(use.deletes or use.scrambled for use in self._uses.values())

    def get_or_add_row(
        self, who: str, credential: str, address: str, bucket: str, presigned: bool, harmful: bool = False
    ) -> Use:
        """Returns the row that counts a request. `harmful` marks deletes, ransomware writes and access changes."""
        row = (who, credential, address, bucket, presigned)
        if (existing := self._uses.get(row)) is not None:
            return existing
        rows, (with_bucket, with_address) = len(self._uses), _ROW_LIMITS[harmful]
        if rows >= (2 * USES_MAX if who else USES_MAX // 2) and not (who and (address or bucket)):
            self.missed += 1
            return Use()
        if bucket and rows >= with_bucket:
            return self.get_or_add_row(who, credential, address, "", presigned, harmful)
        if address and rows >= with_address:
            return self.get_or_add_row(who, credential, "", "", presigned, harmful)
        shown = bucket if bucket.isascii() and bucket.isprintable() else ascii(bucket)
        new_use = Use(who=who, credential=credential, address=address, bucket=shown[:64], presigned=presigned)
        self._uses[row] = new_use
        return new_use

    def record_failure(self, address: str, credential: str, *, exists: bool) -> None:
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

    def drain_report(self) -> Report:
        """Returns the counts and resets them."""
        report = Report(uses=tuple(self._uses.values()), failures=tuple(self._failures.values()))
        self._uses, self._failures = {}, {}
        return report


@frozen
class Writer:
    """The credential and address from which an account wrote an object."""

    credential: str
    address: str
    presigned: bool


class Overwrites:
    """Tracks recently read objects on one node, to detect overwrites with encrypted data.

    Gateway workers report requests late, so calls may come in any order. `at` is the monotonic time of the request.
    Among equal times, the order of the calls decides.
    """

    def __init__(self, secret: bytes) -> None:
        self._keyed = blake2b(key=secret, digest_size=4)
        self._first_reads: OrderedDict[int, float | None] = OrderedDict()
        """The time of each object's first read, or None once its overwrite has been counted."""
        self._last_writes: OrderedDict[int, tuple[float, Writer | None]] = OrderedDict()
        """The encrypted writes without a known earlier read. They have their own limit, so they evict no reads."""

    def track_read(self, who: str, bucket: str, key: str, at: float) -> Writer | None:
        """Remembers that the account has read a tracked object.

        Returns the writer of a later encrypted overwrite that was recorded first. That overwrite counts now.
        """
        mark = hash((who, bucket, key))
        if (read_at := self._first_reads.get(mark, at)) is None:
            return None
        written_at, writer = self._last_writes.get(mark, (at, None))
        is_overwritten = at < written_at
        self._first_reads[mark] = None if is_overwritten else min(at, read_at)
        if len(self._first_reads) > FOLLOWED_MAX:
            self._first_reads.popitem(last=False)
        return writer if is_overwritten else None

    def track_write(self, who: str, bucket: str, key: str, sample: bytes, *, at: float, writer: Writer | None) -> int:
        """Checks whether the account overwrites a tracked object that it has read, and the new data looks encrypted.

        If so, returns ONE_IN, the number of objects that each tracked object stands for. Otherwise returns 0. An object
        that is overwritten repeatedly counts only once.
        """
        mark = hash((who, bucket, key))
        read_at = self._first_reads.get(mark, math.inf)
        if read_at is None or not looks_encrypted(sample):
            return 0
        if read_at <= at:
            self._first_reads[mark] = None
            return ONE_IN
        known = self._last_writes.pop(mark, None)
        self._last_writes[mark] = known if known and known[0] > at else (at, writer)
        if len(self._last_writes) > FOLLOWED_MAX:
            self._last_writes.popitem(last=False)
        return 0

    def is_tracked(self, key: str) -> bool:
        digest = self._keyed.copy()
        digest.update(key.encode(errors="replace"))
        return not int.from_bytes(digest.digest()) % ONE_IN


def looks_encrypted(sample: bytes) -> bool:
    """Guesses whether an object is encrypted, from the number of distinct values in its first bytes.

    This approximates entropy at a tenth of the cost. On average, n random bytes have 256 (1 - (255/256)^n) values.
    """
    if len(sample) < SAMPLE_BYTES_MIN or sample.startswith(_COMPRESSED_MAGIC) or sample[4:8] == b"ftyp":
        return False
    return len(set(sample)) >= RANDOM_SHARE * 256 * (1 - (255 / 256) ** len(sample))
