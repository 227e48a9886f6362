"""Describes this node's settings for diagnostics, and finds the fast paths that its platform lacks."""

import os
import socket
from functools import cache
from pathlib import Path

import google_crc32c
from google.protobuf.internal import api_implementation

from dwd.api.admin.context import S3Listener
from dwd.api.s3.native_crc64 import native_update
from dwd.base.machine import Fallback, Listener
from dwd.blocks.isal import IsalMath, fragment_math
from dwd.features.sql.worker import landlock
from dwd.net.http.http import has_ack_counter
from dwd.node.config.client_limits import choose_shard_processes
from dwd.node.config.running import RunningSettings
from dwd.node.context import NodeContext
from dwd.runtime import tls_transport
from dwd.runtime.allocator import can_trim
from dwd.runtime.config.installation import Installation
from dwd.runtime.config.values import Address


def describe_installation(node_context: NodeContext) -> Installation:
    settings = node_context.settings
    section = settings.postgres
    postgres = _describe_listener(
        "postgres", section.listen, settings.tls.postgres_certificate, proxied=section.tls_proxy
    )
    return Installation(
        name=settings.node.name,
        data=settings.node.data_dir,
        devices=node_context.device_paths,
        listeners=(
            _describe_listener("s3", settings.listen.s3, settings.tls.s3_certificate),
            _describe_listener(
                "admin", settings.listen.admin, settings.tls.admin_certificate, proxied=settings.rest.tls_proxy
            ),
            *([postgres] if section.enabled else []),
        ),
        loopback=settings.advertise.is_loopback,
        descriptors_needed=node_context.descriptors.needed,
        bulk_sockets_max=node_context.descriptors.bulk,
        grpc_connections_max=node_context.descriptors.grpc,
        gateway_workers=settings.gateway.workers,
        shard_processes=choose_shard_processes(settings),
        device_processes=len(settings.devices) if settings.blocks.device_processes else 0,
        fallbacks=detect_fallbacks,
    )


def s3_listener(running: RunningSettings) -> S3Listener:
    """Describes the S3 endpoint. Its host is the configured domain, or else a non-wildcard address of the node."""
    settings = running.current
    address = settings.advertise if settings.listen.s3.is_wildcard else settings.listen.s3
    host = settings.s3.domain or str(address).rpartition(":")[0]
    return S3Listener(
        schemes=settings.tls.s3_schemes,
        host=host,
        domains=settings.s3.domains,
        region=settings.s3.region,
        any_region=settings.s3.any_region,
        public_url=settings.s3.public_url.removesuffix("/"),
        stored_chain=running.certificate.chain,
    )


@cache
def detect_fallbacks() -> tuple[Fallback, ...]:
    """Returns the slower fallbacks that this process uses because the platform lacks a fast path.

    This call blocks. Raises OSError if file descriptors have run out.
    """
    with socket.socket() as connection:
        works = {
            Fallback.GATHERED_WRITES: hasattr(os, "pwritev"),
            Fallback.TLS: tls_transport.has_aiofastnet(),
            Fallback.SHARED_OPENSSL: not tls_transport.lacks_shared_openssl(),
            Fallback.ERASURE_CODING: isinstance(fragment_math(), IsalMath),
            Fallback.CRC32C: google_crc32c.implementation != "python",
            Fallback.CRC64: native_update() is not None,
            Fallback.PROTOBUF: api_implementation.Type() != "python",
            Fallback.MALLOC_TRIM: can_trim(),
            Fallback.TCP_INFO: has_ack_counter(connection),
            Fallback.LANDLOCK: landlock.is_available(),
        }
    return tuple(fallback for fallback, fast in works.items() if not fast)


def _describe_listener(name: str, address: Address, certificate: Path | None, *, proxied: bool = False) -> Listener:
    return Listener(
        name=name,
        address=str(address),
        loopback=address.is_loopback,
        encrypted=proxied or certificate is not None,
        certificate=str(certificate or ""),
    )
