"""Turns the settings into the options of an S3 server."""

import ssl
from math import ceil

from dwd.api.config import SignatureV2
from dwd.api.s3.options import GatewayOptions
from dwd.base.units import KIB
from dwd.base.validation.rates import Rate
from dwd.net.http.limiter import ConnectionLimits
from dwd.net.http.proxies import TrustedProxies
from dwd.net.http.reloading_tls import ReloadingTls
from dwd.net.http.tls import load_chain_and_key, new_server_context
from dwd.node.config.client_limits import (
    S3_CONNECTIONS_MIN,
    WORKER_REQUESTS_MIN,
    choose_connections_per_address,
    choose_transfers,
    divide_limit,
)
from dwd.node.config.running import StoredCertificate
from dwd.node.config.settings import Settings

HEAD_BYTES_MAX = 64 * KIB
"""The size limit of an S3 request's headers. It grows if the settings allow longer header lines."""


def gateway_options(
    settings: Settings,
    connections: int,
    tls: ReloadingTls | None,
    stored: StoredCertificate | None = None,
    *,
    among: int = 1,
) -> GatewayOptions:
    """Returns the S3 options for one process.

    `tls` serves the node's own certificate files, and `stored` is the cluster's certificate.
    `among` is the number of processes that share the connection and request limits.
    """
    rate = Rate(per_second=settings.s3.requests_per_second, burst=settings.s3.burst)
    version_2, proxies = settings.s3.signature_v2, settings.s3.trusted_proxies
    return GatewayOptions(
        host=settings.listen.s3.host,
        port=settings.listen.s3.port,
        region=settings.s3.region,
        any_region=settings.s3.any_region,
        public_metrics=settings.s3.public_metrics,
        start_wait_seconds=settings.s3.start_wait_seconds,
        domains=settings.s3.domains,
        website_domain=settings.s3.website_domain,
        proxies=TrustedProxies(proxies, proxy_protocol=settings.s3.proxy_protocol) if proxies else None,
        tls=tls.context if tls else _load_stored_certificate(settings, stored),
        plain_too=settings.tls.s3_plain_too,
        gate=_make_connection_limits(settings, connections, among),
        requests_max=divide_limit(settings.s3.requests_max, among, least=WORKER_REQUESTS_MIN),
        filling_bytes_max=settings.limits.fast_upload_bytes_total,
        place_seconds=settings.limits.queue_seconds,
        idle_seconds=settings.limits.client_idle_seconds,
        bucket_log_seconds=settings.s3.bucket_log_seconds,
        rate=rate if rate.per_second else None,
        customer_keys_over_http=settings.s3.customer_keys_over_http,
        signature_v2=version_2 is SignatureV2.ALWAYS or (version_2 is SignatureV2.AUTO and not settings.crypto.fips),
        uploads_without_hash=settings.s3.uploads_without_hash,
        signature_v2_header=version_2 is SignatureV2.ALWAYS,
        header_line_bytes_max=settings.s3.header_line_bytes_max,
    )


def _load_stored_certificate(settings: Settings, stored: StoredCertificate | None) -> ssl.SSLContext | None:
    """Returns None for plain HTTP. Until a certificate has arrived, handshakes fail, and plain HTTP stays closed."""
    if not settings.tls.s3_certificate_id:
        return None
    context = new_server_context()
    if stored and stored.chain:
        load_chain_and_key(context, stored.chain, stored.key)
    return context


def _make_connection_limits(settings: Settings, connections: int, among: int) -> ConnectionLimits:
    limits, head_bytes = settings.limits, max(HEAD_BYTES_MAX, 2 * settings.s3.header_line_bytes_max)
    share = divide_limit(connections, among, least=1 if limits.s3_connections_max else S3_CONNECTIONS_MIN)
    per_address = ceil(limits.connections_per_address_max / among) or choose_connections_per_address(share)
    return ConnectionLimits(
        connections=share,
        per_address=min(per_address, share),
        transfers=choose_transfers(settings, share, workers=min(among, settings.gateway.workers)),
        bytes_per_second_min=limits.stalled_bytes_per_second,
        head_seconds=limits.head_seconds,
        head_bytes_max=head_bytes,
        head_bytes_total=max(head_bytes, limits.head_bytes_total // among),
    )
