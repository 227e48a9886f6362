"""Verifies a streaming body's payload hash, chunk signatures, Content-MD5 and checksums.

`Verifier.update` takes a large buffer and the boundaries of all aws-chunked chunks in it. One call thus does enough
work to be worth running on a worker thread. Calls must not overlap. The body is unverified until `finish` returns.

Source: AWS "Signature calculations: transferring payload in multiple chunks (chunked upload)" for the chunk and trailer
strings to sign.
"""

import hashlib
import hmac
from collections.abc import Mapping, Sequence
from dataclasses import field

from dwd.api.s3.core.chunked import ChunkData, ChunkEnd, Event
from dwd.api.s3.core.payload import Framing, PayloadPlan
from dwd.base.errors import InvalidArgument, Unauthenticated
from dwd.base.frozen import fast_dataclass
from dwd.objects.core.hashers import Hasher, new_hasher
from dwd.objects.s3protocol.checksums import DIGEST_BYTES, HEADER_OF, decode_digest, encode_digest
from dwd.objects.s3protocol.signing import compute_signature
from dwd.objects.values import Checksum

_EMPTY_SHA256 = hashlib.sha256().hexdigest()
_TRAILER_SIGNATURE = "x-amz-trailer-signature"


@fast_dataclass
class ChunkSigning:
    """The start of the chunk signature chain: the request's signature (`seed`) and its signing key."""

    key: bytes = field(repr=False)
    stamp: str
    scope: str
    seed: str


class Verifier:
    """Computes and checks the digests of one body. `checksum` is set by `finish`."""

    def __init__(self, plan: PayloadPlan, signing: ChunkSigning | None) -> None:
        if plan.framing is Framing.CHUNKED_SIGNED and signing is None:
            raise InvalidArgument("s3.invalid_request", "Signed chunks require a request signed with AWS4-HMAC-SHA256.")
        self.checksum: Checksum | None = None
        self._plan = plan
        self._signing = signing if plan.framing is Framing.CHUNKED_SIGNED else None
        self._previous = signing.seed if signing is not None else ""
        self._sha256 = hashlib.sha256() if plan.sha256 is not None else None
        self._md5 = hashlib.md5(usedforsecurity=False) if plan.declared.md5 is not None else None
        kind = plan.declared.kind
        self._checksum_hasher = new_hasher(kind) if kind is not None else None
        self._hashers: list[Hasher] = [
            hasher for hasher in (self._sha256, self._md5, self._checksum_hasher) if hasher is not None
        ]
        self._chunk = hashlib.sha256()
        self._length = 0

    @property
    def checks_only_length(self) -> bool:
        """Whether only the length needs checking."""
        return not self._hashers and self._signing is None

    def update(self, data: memoryview, events: Sequence[Event]) -> None:
        """Hashes the next payload bytes. `events` splits the same bytes into chunks, and is empty without framing.

        Raises Unauthenticated s3.signature_does_not_match at the first chunk whose signature is wrong.
        """
        self._length += len(data)
        for hasher in self._hashers:
            hasher.update(data)
        if self._signing is None:
            return
        for event in events:
            if isinstance(event, ChunkData):
                self._chunk.update(event.data)
            else:
                self._verify_chunk_signature(event)

    def finish(self, trailers: Mapping[str, str]) -> None:
        """Runs the final checks at the end of the body. Raises InvalidArgument or Unauthenticated on a mismatch."""
        plan = self._plan
        if plan.length is not None and self._length != plan.length:
            raise InvalidArgument(
                "s3.incomplete_body",
                "You did not provide the number of bytes specified by the Content-Length HTTP header.",
                expected=plan.length,
                received=self._length,
            )
        if self._sha256 is not None and self._sha256.digest() != plan.sha256:
            raise InvalidArgument(
                "s3.content_sha256_mismatch",
                "The provided 'x-amz-content-sha256' header does not match what was computed.",
            )
        if self._md5 is not None and self._md5.digest() != plan.declared.md5:
            raise InvalidArgument("s3.bad_digest", "The Content-MD5 you specified did not match what we received.")
        if plan.trailers and self._signing is not None:
            self._verify_trailer_signature(self._signing, trailers)
        for name in trailers:
            if name.startswith("x-amz-checksum-") and name != plan.declared.trailer:
                raise InvalidArgument(
                    "s3.malformed_trailer", f"The trailer {name[:64]} must be declared in x-amz-trailer."
                )
        if self._checksum_hasher is not None:
            self._check_checksum(self._checksum_hasher, trailers)

    def _verify_chunk_signature(self, event: ChunkEnd) -> None:
        signing = self._signing
        if signing is None:
            return
        text = (
            f"AWS4-HMAC-SHA256-PAYLOAD\n{signing.stamp}\n{signing.scope}\n{self._previous}\n"
            f"{_EMPTY_SHA256}\n{self._chunk.hexdigest()}"
        )
        self._previous = _verify_signature(signing.key, text, event.signature)
        self._chunk = hashlib.sha256()

    def _verify_trailer_signature(self, signing: ChunkSigning, trailers: Mapping[str, str]) -> None:
        lines = "".join(f"{name}:{value}\n" for name, value in trailers.items() if name != _TRAILER_SIGNATURE)
        digest = hashlib.sha256(lines.encode("utf-8", "surrogateescape")).hexdigest()
        text = f"AWS4-HMAC-SHA256-TRAILER\n{signing.stamp}\n{signing.scope}\n{self._previous}\n{digest}"
        _verify_signature(signing.key, text, trailers.get(_TRAILER_SIGNATURE, ""))

    def _check_checksum(self, hasher: Hasher, trailers: Mapping[str, str]) -> None:
        kind, declared = self._plan.declared.kind, self._plan.declared.digest
        if kind is None:
            return
        name = HEADER_OF[kind]
        if self._plan.declared.trailer:
            if name not in trailers:
                raise InvalidArgument("s3.malformed_trailer", f"The declared trailer {name} is missing.")
            declared = decode_digest(trailers[name], DIGEST_BYTES[kind])
            if declared is None:
                raise InvalidArgument("s3.invalid_request", f"Value for {name} trailing header is invalid.")
        digest = hasher.digest()
        if declared is not None and digest != declared:
            raise InvalidArgument(
                "s3.bad_digest", f"The {kind.value} you specified did not match the calculated checksum."
            )
        self.checksum = Checksum(kind=kind, value=encode_digest(digest))


def _verify_signature(key: bytes, text: str, claimed: str) -> str:
    expected = compute_signature(key, text)
    if not hmac.compare_digest(expected.encode(), claimed.encode("utf-8", "replace")):
        raise Unauthenticated("s3.signature_does_not_match", "A chunk signature does not match the chunk data.")
    return expected
