"""Reads and writes the offline advisory database, a signed text file that is read in one pass.

    dwd advisories 1
    {"as_of_unix_ms": ..., "products": [...], "count": ..., "sha256": "...", "by_cpe_only": false}    the header
    SIGNATURE                  Ed25519 of the two lines above, in hex
    SUBJECT <tab> ADVISORY     one line of JSON for each advisory; the header's `sha256` covers all these lines

SUBJECT names the affected package or library, such as "pypi/aiohttp".

Invariant: the header is parsed only after the signature is verified, and the advisories only after the hash is
verified.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import DAY_MS, MIB, counted, format_time, join_first_few
from dwd.features.vulnerabilities.core.values import Advisory, AdvisorySet, Component

MAGIC = b"dwd advisories 1\n"
LINE_BYTES_MAX = MIB
KEPT_BYTES_MAX = 16 * MIB
"""The maximum total size of the advisories that match one scan's components."""


@frozen
class Head:
    as_of_unix_ms: int
    """The time of the last change in the OSV dump that the database was built from.

    Building or signing the database again from an old dump does not advance it.
    """
    products: tuple[str, ...]
    """The native libraries whose advisories were fetched from the National Vulnerability Database (NVD)."""
    count: int
    sha256: str
    by_cpe_only: bool = True
    """Whether the database omits CVEs that NVD has not tagged with a product identifier (CPE).

    This is true of databases built before release 1.2.
    """


def parse_public_key(text: str) -> Ed25519PublicKey:
    """Parses a hexadecimal public key. Raises InvalidArgument advisories.bad_key."""
    try:
        return Ed25519PublicKey.from_public_bytes(bytes.fromhex(text))
    except ValueError:
        hint = "specify the 64 hexadecimal digits that `dwctl security advisories keygen` printed"
        raise InvalidArgument("advisories.bad_key", "the public key for the database is invalid", hint=hint) from None


def encode(
    advisories: Sequence[Advisory], *, as_of_unix_ms: int, products: Iterable[str], sign: Callable[[bytes], bytes]
) -> bytes:
    """Returns the content of a signed database file. The same advisories always give the same bytes."""
    body = b"".join(sorted(b"%s\t%s\n" % (advisory.subject.encode(), to_json(advisory)) for advisory in advisories))
    digest = hashlib.sha256(body).hexdigest()
    head = Head(
        as_of_unix_ms=as_of_unix_ms,
        products=tuple(sorted(products)),
        count=len(advisories),
        sha256=digest,
        by_cpe_only=False,
    )
    signed = MAGIC + to_json(head) + b"\n"
    return signed + sign(signed).hex().encode() + b"\n" + body


def look_up_advisories(
    lines: Iterator[bytes], key: Ed25519PublicKey, components: Sequence[Component], *, now_unix_ms: int, days_max: int
) -> AdvisorySet:
    """Returns the components' advisories. A stale database marks the result as incomplete. Raises Corrupt."""
    head = _read_verified_header(lines, key)
    subjects, digest, matching, size = {component.subject.encode() for component in components}, hashlib.sha256(), [], 0
    for line in lines:
        digest.update(line)
        subject, _, advisory = line.partition(b"\t")
        if subject in subjects:
            matching.append(advisory)
            if (size := size + len(line)) > KEPT_BYTES_MAX:
                raise Corrupt("advisories.corrupt", "its entries for these components exceed the size limit")
    if digest.hexdigest() != head.sha256:
        raise Corrupt("advisories.corrupt", "it is corrupt or truncated")
    days = (now_unix_ms - head.as_of_unix_ms) / DAY_MS
    age = counted(max(0, int(days)), "day")
    doubts = []
    if days >= days_max + 1:
        doubts.append(f"the database is stale: it is {age} old, and the limit is {counted(days_max, 'day')}")
    if is_future := days < -1:
        doubts.append("the database timestamp is in the future; a clock is wrong")
    if lacking := sorted(
        {component.name for component in components if component.cpe and component.cpe not in head.products}
    ):
        doubts.append(f"the database was built without NVD, so it does not cover {join_first_few(lacking, 10)}")
    if head.by_cpe_only and any(component.cpe in head.products for component in components):
        doubts.append("the database lacks CVEs that have no CPE; rebuild it with this release")
    total = counted(head.count, "advisory", "advisories", commas=True)
    return AdvisorySet(
        advisories=tuple(from_json(Advisory, encoded) for encoded in matching),
        sources=(f"a database of {total} as of {format_time(head.as_of_unix_ms)}, {age} old",),
        doubts=tuple(doubts),
        database_unix_ms=0 if is_future else head.as_of_unix_ms,
    )


def _read_verified_header(lines: Iterator[bytes], key: Ed25519PublicKey) -> Head:
    """Reads the first three lines, verifies their signature, and returns the parsed header. Raises Corrupt."""
    magic, head, signature = (next(lines, b"") for _ in range(3))
    if magic != MAGIC:
        raise Corrupt("advisories.corrupt", "it is not a signed advisory database that this release supports")
    with suppress(InvalidSignature, ValueError):
        signed = bytes.fromhex(signature.decode())
        key.verify(signed, magic + head)
        if signature == signed.hex().encode() + b"\n":
            return from_json(Head, head)
    raise Corrupt("advisories.unsigned", "it is not signed with this key")
