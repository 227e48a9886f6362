"""Tells diagnosis what the settings of this node say."""

from __future__ import annotations

from pathlib import Path

from dwd.api.admin.context import S3Listener
from dwd.base.machine import Listener
from dwd.node.config.settings import Settings
from dwd.node.context import NodeContext
from dwd.node.fallbacks import process_fallbacks
from dwd.runtime.config.installation import Installation
from dwd.runtime.config.values import Address


def installation_of(node_context: NodeContext) -> Installation:
    settings = node_context.settings
    section = settings.postgres
    postgres = _listener("postgres", section.listen, settings.tls.postgres_certificate, proxied=section.tls_proxy)
    return Installation(
        name=settings.node.name,
        data=settings.node.data_dir,
        devices=tuple(device.path for device in settings.devices),
        listeners=(
            _listener("s3", settings.listen.s3, settings.tls.s3_certificate),
            _listener("admin", settings.listen.admin, settings.tls.admin_certificate, proxied=settings.rest.tls_proxy),
            *([postgres] if section.enabled else []),
        ),
        loopback=settings.advertise.is_loopback,
        descriptors_needed=node_context.descriptors.needed,
        gateway_workers=settings.gateway.workers,
        fallbacks=process_fallbacks,
    )


def s3_listener(settings: Settings) -> S3Listener:
    """Names the host by its domain, or else by an address of the node that is no wildcard."""
    address = settings.advertise if settings.listen.s3.is_wildcard else settings.listen.s3
    host = settings.s3.domain or str(address).rpartition(":")[0]
    return S3Listener(scheme="https" if settings.tls.s3_certificate else "http", host=host, region=settings.s3.region)


def _listener(name: str, address: Address, certificate: Path | None, *, proxied: bool = False) -> Listener:
    return Listener(
        name=name,
        address=str(address),
        loopback=address.is_loopback,
        encrypted=proxied or certificate is not None,
        certificate=str(certificate or ""),
    )
