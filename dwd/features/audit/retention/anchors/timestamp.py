"""Has a timestamping authority sign the digests of the audit log's Merkle roots.

The authority stores nothing, so its replies are kept in the bucket of the audit archive.

Source: RFC 3161, sections 2.4 and 3.4.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing

from cryptography import x509
from yarl import URL

from dwd.base.errors import Corrupt, InvalidArgument, Unavailable
from dwd.base.formats.audit.roots import Root
from dwd.base.formats.audit.verifier import read_anchor
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.features.audit.retention.anchors.ports import CALL_SECONDS, file_stem
from dwd.features.audit.retention.archive import Archive
from dwd.net.http.egress import PRIVATE, EgressPolicy, posted

ANSWER_BYTES_MAX = 64 * KIB
REACH = EgressPolicy(networks=PRIVATE)
"""The egress policy for time-stamping authorities.

Plain HTTP is common for them, and is safe: the request is only a digest, and the response is signed.
"""


@frozen
class TimestampAnchor:
    """An `Anchor` that uses a time-stamping authority. Its replies are archived under the prefix `folder`."""

    url: str
    authority: bytes
    folder: str
    archive: Archive

    async def deposit(self, root: Root) -> None:
        """Has the authority timestamp the root, and stores the verified response in the audit archive."""
        _check_url(self.url)
        trusted = _parse_certificates(self.authority)
        request, nonce = await asyncio.to_thread(_build_request, root)
        answer = await self._post(request)
        await asyncio.to_thread(_verify_timestamp, answer, root.digest, trusted, nonce)
        await self.archive.put((await self.archive.open()).value, self.folder + file_stem(root), "tsr", answer)

    async def held(self) -> AsyncGenerator[tuple[int, bytes]]:
        """Verifies each archived timestamp, and yields the number and digest of its root."""
        trusted = _parse_certificates(self.authority)
        async with aclosing(self.archive.iter_objects(self.folder)) as entries:
            async for entry in entries:
                number, digest = read_anchor(entry.key)
                await asyncio.to_thread(_verify_timestamp, await self.archive.read(entry), digest, trusted, None)
                yield number, digest

    async def _post(self, request: bytes) -> bytes:
        headers, answer = {"Content-Type": "application/timestamp-query"}, b""
        async with posted(self.url, request, headers=headers, reach=REACH, seconds=CALL_SECONDS) as response:
            if response.status != 200:
                raise Unavailable("audit.stamp_refused", f"the timestamp authority returned {response.status}")
            while len(answer) <= ANSWER_BYTES_MAX and (more := await response.content.read(ANSWER_BYTES_MAX)):
                answer += more
        return answer


def _check_url(text: str) -> None:
    try:
        url = URL(text)
        if url.scheme in {"http", "https"} and url.host and url.user is None and url.password is None:
            return
    except ValueError:
        pass
    hint = "use the form http://tsa.example.com/tsr, without a user name or password"
    raise InvalidArgument("audit.anchor_place", "invalid timestamp authority URL", hint=hint)


def _parse_certificates(pem: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        hint = "pass the PEM file of its root certificate with --ca"
        raise InvalidArgument(
            "audit.anchor_authority", "the timestamp authority's certificate is missing", hint=hint
        ) from None


def _build_request(root: Root) -> tuple[bytes, int | None]:
    from rfc3161_client import HashAlgorithm, TimestampRequestBuilder  # noqa: PLC0415

    request = TimestampRequestBuilder(root.message, HashAlgorithm.SHA256).build()
    return request.as_bytes(), request.nonce


def _verify_timestamp(answer: bytes, digest: bytes, trusted: list[x509.Certificate], nonce: int | None) -> None:
    from rfc3161_client import VerificationError, VerifierBuilder, decode_timestamp_response  # noqa: PLC0415

    try:
        VerifierBuilder(roots=trusted, nonce=nonce).build().verify(decode_timestamp_response(answer), digest)
    except (VerificationError, ValueError) as error:
        message = f"invalid timestamp: {str(error)[:200]}"
        raise Corrupt(
            "audit.stamp_invalid", message, hint="check the URL and the certificate passed with --ca"
        ) from None
