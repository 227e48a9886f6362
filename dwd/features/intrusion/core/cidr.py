"""Parses and compares the sources of requests: IP addresses, and networks in CIDR notation."""

from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_network

REMEMBERED_MAX = 1_024
_HOST_BITS = {4: 32, 6: 64}
"""The prefix length that counts as one address, by IP version. In IPv6, one customer has a whole /64."""
_NETWORK_BITS = {4: 24, 6: 48}


@lru_cache(maxsize=REMEMBERED_MAX)
def parse_cidr(text: str) -> IPv4Network | IPv6Network | None:
    """Parses an IP address or a CIDR network. Returns None if the text is neither."""
    try:
        place = ip_network(text.partition("%")[0], strict=False)
    except ValueError:
        return None
    if isinstance(place, IPv6Network) and (mapped := place.network_address.ipv4_mapped) is not None:
        return IPv4Network((mapped, place.prefixlen - 96))
    return place


def format_cidr(place: IPv4Network | IPv6Network) -> str:
    """Returns the canonical notation. A single address has no prefix length."""
    return str(place.network_address if place.num_addresses == 1 else place)


@lru_cache(maxsize=REMEMBERED_MAX)
def host_and_network_of(address: str) -> tuple[str, str]:
    """Returns the host and the network under which requests from this address are counted.

    For IPv4 these are the address and its /24, and for IPv6 its /64 and /48. Both are empty for an invalid address.
    """
    place = parse_cidr(address)
    if place is None:
        return "", ""
    host, network = (min(bits[place.version], place.prefixlen) for bits in (_HOST_BITS, _NETWORK_BITS))
    return format_cidr(place.supernet(new_prefix=host)), format_cidr(place.supernet(new_prefix=network))


def cidrs_overlap(one: str, other: str) -> bool:
    """Returns whether both texts are addresses or networks, and have an address in common."""
    first, second = parse_cidr(one), parse_cidr(other)
    return first is not None and second is not None and first.version == second.version and first.overlaps(second)
