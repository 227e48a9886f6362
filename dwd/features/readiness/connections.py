"""Connects to this node's S3 listener in each way that its settings offer to clients.

A way is a scheme with a host name, or a signing region. A standby must serve every way that works in its source.
"""

from __future__ import annotations

import asyncio
import ssl
from contextlib import closing, suppress
from dataclasses import replace
from urllib.parse import urlsplit

from cryptography import x509

from dwd.api.s3.connection_trial import TRIAL_HEADER
from dwd.features.context import FeatureContext
from dwd.features.s3_address import wait_for_s3_address
from dwd.net.http.tls import new_unverified_context
from dwd.net.pki.host_names import covers_host, explain_invalid_period, list_host_names
from dwd.net.pki.peers import load_certificate
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys, Request, Signer
from dwd.regions.failover.core.inventory import ANY_REGION, NO_ANSWER, SIGNED_FOR, WORKS
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.config.values import Address

TRIAL_SECONDS = 2.0
BUCKET = "bucket"
_ANY_HOST = "host"
"""Stands for the names that no setting gives. They are compared with the help of `fetch_certificate_names`."""


async def try_connections(context: FeatureContext) -> dict[str, str]:
    """Returns WORKS or the cause of the failure, for each way."""
    s3, address = context.s3(), await wait_for_s3_address(context)
    ways: dict[str, ServerAddress] = {}
    for scheme in s3.schemes:
        ways[f"{scheme}://"] = ServerAddress(endpoint=f"{scheme}://{_ANY_HOST}", region=s3.region)
        for domain in s3.domains:
            place = ServerAddress(endpoint=f"{scheme}://{domain}", region=s3.region)
            ways |= {place.endpoint: place, f"{scheme}://{BUCKET}.{domain}": replace(place, virtual_host=True)}
    default = ways[f"{s3.scheme}://"]
    ways |= {ANY_REGION: default.with_region("another")} if s3.any_region else {SIGNED_FOR + s3.region: default}

    async def try_way(place: ServerAddress) -> str:
        try:
            async with asyncio.timeout(TRIAL_SECONDS):
                return await _send_request(address, place, context.clock.unix_ms())
        except TimeoutError:
            return NO_ANSWER
        except (OSError, EOFError, asyncio.LimitOverrunError) as error:
            return "the TLS handshake fails" if isinstance(error, ssl.SSLError) else "the connection fails"

    return dict(zip(ways, await map_concurrent(ways.values(), try_way), strict=True))


async def fetch_certificate_names(context: FeatureContext) -> list[str] | None:
    """Returns the names in the certificate that S3 serves, or None if there is none or the handshake fails."""
    if "https" in context.s3().schemes:
        listener = Address.parse(await wait_for_s3_address(context))
        with suppress(OSError):  # `try_connections` reports it
            async with asyncio.timeout(TRIAL_SECONDS):
                _, writer = await asyncio.open_connection(listener.host, listener.port, ssl=new_unverified_context())
            with closing(writer):
                return list_host_names(_read_certificate(writer))
    return None


def _read_certificate(writer: asyncio.StreamWriter) -> x509.Certificate:
    return load_certificate(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))


async def _send_request(address: str, place: ServerAddress, now_unix_ms: int) -> str:
    keys, request = Keys(access_key="trial", secret_key=""), Request(method="HEAD", headers={TRIAL_HEADER: "1"})
    signed = Signer(BUCKET).sign(request, place, keys, unix_seconds=now_unix_ms // 1000)
    url, listener = urlsplit(signed.url), Address.parse(address)
    tls = new_unverified_context() if url.scheme == "https" else None
    reader, writer = await asyncio.open_connection(
        listener.host, listener.port, ssl=tls, server_hostname=tls and url.netloc
    )
    try:
        if tls:
            certificate = _read_certificate(writer)
            if cause := explain_invalid_period(certificate, now_unix_ms):
                return cause
            if url.netloc != _ANY_HOST and not covers_host(certificate, url.netloc):
                return "the certificate lacks this name"
        lines = [f"HEAD {url.path} HTTP/1.1", *(f"{name}: {value}" for name, value in signed.headers.items()), "", ""]
        writer.write("\r\n".join(lines).encode())
        status, *headers = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").lower().splitlines()
    finally:
        writer.close()
    code = status.partition(" ")[2].partition(" ")[0]
    if f"{TRIAL_HEADER}: /{BUCKET}" in headers:
        return WORKS
    return NO_ANSWER if code == "503" else f"S3 answers {code}"
