"""The format of an evidence package, and its verification, which needs only the file and a public key.

    a zip file:  MEMBER ... | manifest.json | manifest.sig | directory | comment

The manifest names every other member with its size and its SHA-256. `manifest.sig` holds the Ed25519 signature of
MANIFEST_PREFIX and the manifest. The comment, which is the file's end, is the seal: the signature of SEAL_PREFIX and
the SHA-256 of all bytes before it, in hex. The manifest tells which member is wrong, and serves after unpacking. The
seal leaves no byte where something could hide from one reader of zip files and not from another.

Invariants: nothing is unpacked beyond a size that was signed, except the manifest, which has a limit of its own.
"""

from __future__ import annotations

import hashlib
import json
import os
import zipfile
import zlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Any

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.units import MIB, first_few

FORMAT = 1
MANIFEST, SIGNATURE, TRAIL = "manifest.json", "manifest.sig", "audit/trail.jsonl"
MANIFEST_PREFIX, SEAL_PREFIX = b"dwd evidence manifest\n", b"dwd evidence seal\n"
SEAL_BYTES = 128
MEMBERS_MAX = 20_000
MANIFEST_BYTES_MAX = 8 * MIB
"""It is also the limit of the zip file's directory."""
_METHODS = (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)
"""zipfile unpacks the other methods without a bound on memory."""

Signed = Callable[[bytes, bytes], bool]
"""Tells whether a signature is that of a message, under the pinned key."""


def verify(stream: IO[bytes], signed: Signed, trail: Callable[[Iterator[bytes]], object]) -> dict[str, Any]:
    """Returns the manifest of a package that is whole. `trail` is given the export of the audit trail to verify.

    Raises Corrupt, whose code names the fault, VersionRefused, OSError, and what `trail` raises.
    """
    try:
        with zipfile.ZipFile(_Bounded(stream)) as archive:
            manifest = _manifest(archive, signed)
            _compare(archive, {one["name"]: one for one in manifest["members"]})
            if not _is_sealed(stream, signed):
                raise _fault("repacked", "all files match the signed manifest, but the zip file itself was changed")
            with archive.open(TRAIL) as export:
                trail(iter(lambda: export.read(MIB), b""))
    except (zipfile.BadZipFile, zlib.error, EOFError, ValueError, RuntimeError, OverflowError) as error:
        raise _fault("damaged", "the zip file is incomplete or corrupt") from error
    return manifest


class _Bounded:
    """Keeps zipfile from reading a directory of any size into memory, and from seeking where a file cannot."""

    def __init__(self, stream: IO[bytes]) -> None:
        self._stream, self._size = stream, stream.seek(0, os.SEEK_END)
        self.tell, self.seekable = stream.tell, stream.seekable

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        if whence == os.SEEK_SET and not 0 <= offset <= self._size:
            raise zipfile.BadZipFile
        return self._stream.seek(offset, whence)

    def read(self, count: int = -1) -> bytes:
        if count > MANIFEST_BYTES_MAX + MIB:
            raise _fault("too_large", "the zip directory is larger than any that dwd writes")
        return self._stream.read(count if count >= 0 else MIB)


def _manifest(archive: zipfile.ZipFile, signed: Signed) -> dict[str, Any]:
    names = Counter(one.orig_filename for one in archive.infolist())
    if doubled := [name for name, count in names.items() if count > 1]:
        raise _fault("doubled", f"the package contains {_named(doubled)} more than once")
    if other := [one.filename for one in archive.infolist() if one.compress_type not in _METHODS]:
        raise _fault("altered", f"{_named(other)} uses a compression method that dwd does not use")
    if missing := {MANIFEST, SIGNATURE} - set(names):
        raise _fault("missing", f"the package is missing {_named(missing)}")
    with archive.open(MANIFEST) as content, archive.open(SIGNATURE) as signature:
        body = content.read(MANIFEST_BYTES_MAX)
        if not signed(signature.read(SEAL_BYTES), MANIFEST_PREFIX + body):
            raise _fault("signature", "the manifest was altered, or signed with another key")
    manifest: dict[str, Any] = json.loads(body)
    if manifest["format"] != FORMAT:
        raise VersionRefused("evidence.format", "the package has a newer format", hint="use a newer dwctl")
    return manifest


def _compare(archive: zipfile.ZipFile, listed: dict[str, Any]) -> None:
    present = {one.orig_filename for one in archive.infolist()} - {MANIFEST, SIGNATURE}
    if missing := listed.keys() - present:
        raise _fault("missing", f"the package is missing {_named(missing)}")
    if added := present - listed.keys():
        raise _fault("added", f"the manifest does not list {_named(added)}")
    for name, member in listed.items():
        if archive.getinfo(name).file_size != member["size"] or _digest(archive, name) != member["sha256"]:
            raise _fault("altered", f"{name} was altered")


def _digest(archive: zipfile.ZipFile, name: str) -> str:
    """Zipfile unpacks no more than the size in the directory, which the caller has compared."""
    try:
        with archive.open(name) as member:
            return hashlib.file_digest(member, "sha256").hexdigest()  # type: ignore[arg-type]
    except (zipfile.BadZipFile, zlib.error):
        return ""


def _is_sealed(stream: IO[bytes], signed: Signed) -> bool:
    digest, left = hashlib.sha256(), stream.seek(0, os.SEEK_END) - SEAL_BYTES
    stream.seek(0)
    while piece := stream.read(min(left, MIB)):
        digest.update(piece)
        left -= len(piece)
    seal = stream.read(SEAL_BYTES)
    return not seal.strip(b"0123456789abcdef") and signed(bytes.fromhex(seal.decode()), SEAL_PREFIX + digest.digest())


def _named(names: Iterable[str]) -> str:
    return first_few((repr(name[:80]) for name in sorted(names)), 3)


def _fault(code: str, message: str) -> Corrupt:
    return Corrupt(
        f"evidence.{code}", message, hint="do not trust this package; check the key, and request the package again"
    )
