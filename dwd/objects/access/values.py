"""Values of conditions that are more than text: numbers, dates, addresses. What cannot be read equals nothing."""

from __future__ import annotations

import ipaddress
import math
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache

READ_MAX = 1_024
"""Addresses and dates remembered: hundreds of statements ask for those of the same request."""


def read_number(text: str) -> float | None:
    with suppress(ValueError):
        number = float(text)
        return number if math.isfinite(number) else None
    return None


@lru_cache(maxsize=READ_MAX)
def read_date(text: str) -> float | None:
    """Seconds since 1970 of an ISO 8601 date or of such seconds; without an offset it is in UTC."""
    number = read_number(text)
    if number is not None:
        return number
    with suppress(ValueError, OverflowError):
        date = datetime.fromisoformat(text)
        return (date if date.tzinfo else date.replace(tzinfo=UTC)).timestamp()
    return None


Network = tuple[int, int, int]
"""Version, address, and mask as integers."""


@lru_cache(maxsize=READ_MAX)
def read_address(text: str) -> tuple[int, int] | None:
    """Version and integer; an IPv4 address that came in IPv6 form is one of IPv4."""
    with suppress(ValueError):
        address = ipaddress.ip_address(text)
        if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
            address = address.ipv4_mapped
        return address.version, int(address)
    return None


def read_network(text: str) -> Network | None:
    """Of CIDR form or a single address; bits below the mask are not looked at."""
    with suppress(ValueError):
        network = ipaddress.ip_network(text, strict=False)
        return network.version, int(network.network_address), int(network.netmask)
    return None
