"""Verifies an artifact's manifest, which names a release and lists the hashes of its wheels.

Only the manifest is signed. The wheels are verified through its hashes.
Invariant: a manifest is parsed only after its signature has been verified with a trusted key.
"""

import re
from collections.abc import Mapping

from dwd.base.errors import Corrupt, PermissionDenied, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json
from dwd.base.releases import Release
from dwd.base.signatures import is_valid_signature

FORMAT = 1
WHEELS_MAX = 500
_PURPOSE = b"dwd slot manifest\n"
"""A domain separator, so that the same key's signatures for other purposes are invalid here."""
_WHEEL_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.+!-]{0,240}\.whl")


@frozen
class Wheel:
    name: str
    size_bytes: int
    sha256: str


@frozen
class Manifest:
    format: int = FORMAT
    release: str
    wheels: tuple[Wheel, ...]


@frozen
class _Head:
    """The fields common to all manifest formats."""

    format: int


def message_to_sign(encoded: bytes) -> bytes:
    return _PURPOSE + encoded


def verify_manifest(encoded: bytes, signature: bytes, trusted: Mapping[str, bytes]) -> tuple[Manifest, str]:
    """Verifies the signature, and returns the parsed manifest and the name of the key that signed it.

    Raises PermissionDenied if no trusted key signed it, and VersionRefused if its format is not supported. Raises
    Corrupt or InvalidArgument if its content is invalid.
    """
    message = message_to_sign(encoded)
    signer = next((name for name, key in trusted.items() if is_valid_signature(key, signature, message)), None)
    if signer is None:
        raise PermissionDenied(
            "slot.bad_signature",
            f"the artifact is not signed by a trusted key; trusted keys: {', '.join(trusted) or 'none'}",
            hint="download it again, or trust the publisher's key with `dwd slot trust FILE.pub`",
        )
    if (form := from_json(_Head, encoded).format) != FORMAT:
        raise VersionRefused(
            "slot.format",
            f"the artifact has format {form}, but this dwd supports format {FORMAT}",
            hint="install it with the dwd binary of the newest slot",
        )
    manifest = from_json(Manifest, encoded)
    Release.parse(manifest.release)
    if not 0 < len(manifest.wheels) <= WHEELS_MAX or not all(_WHEEL_NAME.fullmatch(w.name) for w in manifest.wheels):
        raise Corrupt(
            "slot.damaged", "the manifest does not contain a valid list of wheels", hint="pack the artifact again"
        )
    return manifest, signer
