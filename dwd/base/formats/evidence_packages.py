"""Defines the format of a compliance evidence package, and verifies a package using only a public key.

    a zip file:  MEMBER ... | manifest.json | manifest.sig | directory | comment

The manifest lists every other member with its size and SHA-256. It shows which member was altered, and can still be
checked after unpacking. `manifest.sig` holds the Ed25519 signature of MANIFEST_PREFIX followed by the manifest.

The zip comment at the end of the file is a second signature in hex, called the seal. It signs SEAL_PREFIX followed by
the SHA-256 of all preceding bytes. So nobody can add content that one zip reader ignores and another extracts.

Invariants: no member is unpacked beyond its signed size. The manifest has no signed size, so it has a fixed limit.
"""

import hashlib
import json
import os
import zipfile
import zlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Any, cast

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.units import MIB, join_first_few

FORMAT = 1
MANIFEST, SIGNATURE, TRAIL = "manifest.json", "manifest.sig", "audit/trail.jsonl"
MANIFEST_PREFIX, SEAL_PREFIX = b"dwd evidence manifest\n", b"dwd evidence seal\n"
SEAL_BYTES = 128
MEMBERS_MAX = 20_000
MANIFEST_BYTES_MAX = 8 * MIB
"""The size limit of the manifest, and also of the zip file's directory."""
_METHODS = (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)
"""The accepted compression methods. zipfile does not limit its memory use when it unpacks other methods."""

Signed = Callable[[bytes, bytes], bool]
"""A function that takes a signature and a message, and checks them against the public key that the caller trusts."""


def verify(stream: IO[bytes], signed: Signed, trail: Callable[[Iterator[bytes]], object]) -> dict[str, Any]:
    """Verifies a package and returns its manifest. Calls `trail` to verify the exported audit log.

    Raises Corrupt, whose code names the fault, VersionRefused, OSError, and what `trail` raises.
    """
    try:
        with zipfile.ZipFile(_BoundedStream(stream)) as archive:
            manifest = _read_manifest(archive, signed)
            _verify_members(archive, {member["name"]: member for member in manifest["members"]})
            if not _has_valid_file_signature(stream, signed):
                raise _corrupt_error(
                    "repacked", "all files match the signed manifest, but the zip file itself was changed"
                )
            with archive.open(TRAIL) as export:
                trail(iter(lambda: export.read(MIB), b""))
    except (zipfile.BadZipFile, zlib.error, EOFError, ValueError, RuntimeError, OverflowError) as error:
        raise _corrupt_error("damaged", "the zip file is incomplete or corrupt") from error
    return manifest


class _BoundedStream:
    """Wraps a stream so that zipfile cannot load an oversized directory or seek outside the file."""

    def __init__(self, stream: IO[bytes]) -> None:
        self._stream, self._size = stream, stream.seek(0, os.SEEK_END)
        self.tell, self.seekable = stream.tell, stream.seekable

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        if whence == os.SEEK_SET and not 0 <= offset <= self._size:
            raise zipfile.BadZipFile
        return self._stream.seek(offset, whence)

    def read(self, count: int = -1) -> bytes:
        if count > MANIFEST_BYTES_MAX + MIB:
            raise _corrupt_error("too_large", "the zip directory is larger than any that dwd writes")
        return self._stream.read(count if count >= 0 else MIB)


def _read_manifest(archive: zipfile.ZipFile, signed: Signed) -> dict[str, Any]:
    names = Counter(member.orig_filename for member in archive.infolist())
    if duplicates := [name for name, count in names.items() if count > 1]:
        raise _corrupt_error("doubled", f"the package contains {_format_names(duplicates)} more than once")
    if unsupported := [member.filename for member in archive.infolist() if member.compress_type not in _METHODS]:
        raise _corrupt_error("altered", f"{_format_names(unsupported)} uses a compression method that dwd does not use")
    if missing := {MANIFEST, SIGNATURE} - set(names):
        raise _corrupt_error("missing", f"the package is missing {_format_names(missing)}")
    with archive.open(MANIFEST) as content, archive.open(SIGNATURE) as signature:
        body = content.read(MANIFEST_BYTES_MAX)
        if not signed(signature.read(SEAL_BYTES), MANIFEST_PREFIX + body):
            raise _corrupt_error("signature", "the manifest was altered, or signed with another key")
    manifest: dict[str, Any] = json.loads(body)
    if manifest["format"] != FORMAT:
        raise VersionRefused("evidence.format", "the package has a newer format", hint="use a newer dwctl")
    return manifest


def _verify_members(archive: zipfile.ZipFile, listed: dict[str, Any]) -> None:
    present = {entry.orig_filename for entry in archive.infolist()} - {MANIFEST, SIGNATURE}
    if missing := listed.keys() - present:
        raise _corrupt_error("missing", f"the package is missing {_format_names(missing)}")
    if added := present - listed.keys():
        raise _corrupt_error("added", f"the manifest does not list {_format_names(added)}")
    for name, member in listed.items():
        if archive.getinfo(name).file_size != member["size"] or _hash_member(archive, name) != member["sha256"]:
            raise _corrupt_error("altered", f"{name} was altered")


def _hash_member(archive: zipfile.ZipFile, name: str) -> str:
    """Returns a member's SHA-256, or "" if it is corrupt.

    zipfile unpacks at most the size in the directory, which the caller has already checked.
    """
    try:
        with archive.open(name) as member:
            return hashlib.file_digest(cast("zipfile.ZipExtFile", member), "sha256").hexdigest()
    except zipfile.BadZipFile, zlib.error:
        return ""


def _has_valid_file_signature(stream: IO[bytes], signed: Signed) -> bool:
    digest, remaining = hashlib.sha256(), stream.seek(0, os.SEEK_END) - SEAL_BYTES
    stream.seek(0)
    while piece := stream.read(min(remaining, MIB)):
        digest.update(piece)
        remaining -= len(piece)
    seal = stream.read(SEAL_BYTES)
    return not seal.strip(b"0123456789abcdef") and signed(bytes.fromhex(seal.decode()), SEAL_PREFIX + digest.digest())


def _format_names(names: Iterable[str]) -> str:
    return join_first_few((repr(name[:80]) for name in sorted(names)), 3)


def _corrupt_error(code: str, message: str) -> Corrupt:
    return Corrupt(
        f"evidence.{code}", message, hint="do not trust this package; check the key, and request the package again"
    )
