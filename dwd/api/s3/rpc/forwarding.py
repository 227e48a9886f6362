"""Forwards multipart upload requests to the region where the upload began, which stores its parts.

That region gets the request as the client sent it. It verifies the signature and checks the client's permissions
itself.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress

from dwd.api.s3.body import BodySource, body_timeout
from dwd.api.s3.core.head import RequestHead, parse_head
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.errors import DwError, InvalidArgument, OutcomeUnknown, PermissionDenied, Unavailable
from dwd.base.regions import Federation, Region
from dwd.base.units import KIB
from dwd.base.upload_ids import find_upload_region
from dwd.net.http.proxies import Sender
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.pb.federation.v1 import forwarding_pb2 as pb
from dwd.regions.membership.rpc.links import GrpcLinks

FORWARD = "Forward"
UPLOAD_ID = "uploadId"
PIECE_BYTES = 256 * KIB
STALL_SECONDS = 120.0
"""The timeout for sending or receiving one message between regions, when no wait for the client is involved."""
BODY_SILENCE_SECONDS = 3_600.0 + STALL_SECONDS
"""The timeout for the next piece of a forwarded body.

It exceeds the largest allowed value of the setting `client_idle_seconds`. So a silent client is timed out first by the
node that it is connected to, which then ends the stream.
"""
ANSWER_SECONDS = 900.0
"""The timeout for the reply. Copying a part of 5 GiB takes minutes."""

CarryOut = Callable[[str, dict[str, str], BodySource, AccessRecord], Awaitable[Reply]]


class Forwarding:
    """Forwards multipart upload requests to other regions, and serves the requests that they forward here.

    Implements `dwd.api.s3.main_server.OtherRegions`.
    Create it before starting `links`, the connections to other regions.
    """

    def __init__(self, links: GrpcLinks, federation: Callable[[], Federation | None]) -> None:
        self._links, self._federation = links, federation
        self.carry_out: CarryOut | None = None
        """Executes a forwarded request. It is set to `S3Server.carry_out` once the S3 server exists."""
        links.serve_stream(FORWARD, self._serve_forwarded)

    def home_of(self, head: RequestHead) -> Region | None:
        """Returns the other region that must handle this multipart upload request, or None to handle it locally."""
        return find_upload_region(head.query[UPLOAD_ID], self._federation()) if UPLOAD_ID in head.query else None

    async def forward(self, home: Region, head: RequestHead, body: BodySource, record: AccessRecord) -> Reply:
        """Executes the request in region `home`. The body is sent only if that region asks for it."""
        request = pb.ForwardedRequest(
            method=head.method,
            target=_to_bytes(f"{head.raw_path}?{head.raw_query}"),
            headers=_pack_headers(head.sent_headers or head.headers),
            request_id=record.request_id,
            client_address=record.sender.address,
            tls_version=record.sender.tls_version,
            proxy_tls=record.sender.proxy_tls,
            proxy_tls_version=record.sender.proxy_tls_version,
            address_unverified=record.sender.is_unverified,
        )
        async with self._links.stream(home, FORWARD) as stream:
            _ = await _send(stream, request)
            reply = await _read_reply(home, stream)
            if not reply.status:
                await _send_body(stream, body)
                reply = await _read_reply(home, stream)
        record.error, record.s3_error = reply.error, reply.s3_error
        return Reply(status=reply.status, headers=_unpack_headers(reply.headers), body=reply.body)

    async def _serve_forwarded(self, sender: Region, stream: Carrier[bytes]) -> None:
        if sender.witness:
            raise PermissionDenied("federation.witness", "a witness region does not serve objects")
        if self.carry_out is None:
            raise Unavailable("geo.starting", "the target node is not serving S3 yet", hint="try again")
        request = await _read_request(stream, STALL_SECONDS)
        target, headers = _to_text(request.target), _unpack_headers(request.headers)
        if UPLOAD_ID not in (head := parse_head(request.method, target, headers)).query or self.home_of(head):
            raise InvalidArgument(
                "geo.malformed", "only requests for uploads that started in this region can be forwarded to it"
            )
        client = Sender(
            address=request.client_address,
            tls_version=request.tls_version,
            proxy_tls=request.proxy_tls,
            proxy_tls_version=request.proxy_tls_version,
            is_unverified=request.address_unverified,
        )
        record = AccessRecord(request_id=request.request_id, method=request.method, sender=client)
        reply = await self.carry_out(target, headers, _ForwardedBody(stream), record)
        if reply.stream is not None:
            await reply.stream.aclose()
            raise InvalidArgument("geo.malformed", "object reads cannot be forwarded")
        result = pb.ForwardedReply(
            status=reply.status,
            headers=_pack_headers(reply.headers),
            body=bytes(reply.body),
            error=record.error,
            s3_error=record.s3_error,
        )
        async with asyncio.timeout(STALL_SECONDS):
            await stream.write(result.SerializeToString())


class _ForwardedBody:
    """A `BodySource` for a forwarded request. It asks the forwarding region for the body only on the first read.

    The client therefore gets `100 Continue` only when this region is ready to accept the body.
    """

    ready = False

    def __init__(self, stream: Carrier[bytes]) -> None:
        self._stream, self._is_wanted, self._has_ended = stream, False, False

    async def read(self) -> bytes:
        """Returns the next bytes, or b"" at the end. The first call asks the other region to send the body."""
        if not self._is_wanted:
            self._is_wanted = True
            await self._stream.write(pb.ForwardedReply().SerializeToString())
        piece = b"" if self._has_ended else (await _read_request(self._stream, BODY_SILENCE_SECONDS)).piece
        self._has_ended = not piece
        return piece


async def _send_body(stream: Carrier[bytes], body: BodySource) -> None:
    """Streams the body, stopping early if the other region stops reading. That region's reply then says why.

    Raises whatever `BodySource.read` raises.
    """
    while data := await body.read():
        for start in range(0, len(data), PIECE_BYTES):
            if not await _send(stream, pb.ForwardedRequest(piece=data[start : start + PIECE_BYTES])):
                return
    _ = await _send(stream, pb.ForwardedRequest())


async def _send(stream: Carrier[bytes], message: pb.ForwardedRequest) -> bool:
    with suppress(DwError, TimeoutError):
        async with asyncio.timeout(STALL_SECONDS):
            await stream.write(message.SerializeToString())
        return True
    return False


async def _read_request(stream: Carrier[bytes], seconds: float) -> pb.ForwardedRequest:
    async with body_timeout(seconds):
        if (message := await stream.read()) is None:
            raise InvalidArgument("s3.incomplete_body", "the request ended before its body was complete")
    return pb.ForwardedRequest.FromString(message)


async def _read_reply(home: Region, stream: Carrier[bytes]) -> pb.ForwardedReply:
    why = "no response"
    try:
        async with asyncio.timeout(ANSWER_SECONDS):
            if (message := await stream.read()) is not None:
                return pb.ForwardedReply.FromString(message)
    except (DwError, TimeoutError) as error:
        why = error.code if isinstance(error, DwError) else why
    raise OutcomeUnknown(
        "geo.forward_failed", f"the upload started in region {home.name}, and forwarding to that region failed ({why})"
    )


def _to_bytes(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def _to_text(raw: bytes) -> str:
    return raw.decode(errors="surrogateescape")


def _pack_headers(headers: Mapping[str, str]) -> list[pb.ForwardedHeader]:
    return [pb.ForwardedHeader(name=_to_bytes(name), value=_to_bytes(value)) for name, value in headers.items()]


def _unpack_headers(headers: Iterable[pb.ForwardedHeader]) -> dict[str, str]:
    return {_to_text(header.name): _to_text(header.value) for header in headers}
