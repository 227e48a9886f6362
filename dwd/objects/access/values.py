"""Parses the numbers, dates and IP addresses in conditions. An invalid value becomes None and matches nothing."""

import ipaddress
import math
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache

READ_MAX = 1_024
"""The size of the parse caches. Hundreds of statements may test the same request's address or date."""


def read_number(text: str) -> float | None:
    with suppress(ValueError):
        number = float(text)
        return number if math.isfinite(number) else None
    return None


@lru_cache(maxsize=READ_MAX)
def read_date(text: str) -> float | None:
    """Parses an ISO 8601 date or a Unix time into Unix seconds. A date without an offset is in UTC."""
    number = read_number(text)
    if number is not None:
        return number
    with suppress(ValueError, OverflowError):
        date = datetime.fromisoformat(text)
        return (date if date.tzinfo else date.replace(tzinfo=UTC)).timestamp()
    return None


Network = tuple[int, int, int]
"""An IP network as three integers: the IP version, the network address and the netmask."""


@lru_cache(maxsize=READ_MAX)
def read_address(text: str) -> tuple[int, int] | None:
    """Returns the IP version and the address as an integer. IPv4-mapped addresses count as IPv4."""
    with suppress(ValueError):
        address = ipaddress.ip_address(text)
        if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
            address = address.ipv4_mapped
        return address.version, int(address)
    return None


def read_network(text: str) -> Network | None:
    """Parses a CIDR range or a single address, ignoring host bits."""
    with suppress(ValueError):
        network = ipaddress.ip_network(text, strict=False)
        return network.version, int(network.network_address), int(network.netmask)
    return None
