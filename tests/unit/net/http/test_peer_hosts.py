"""Client addresses as policies, limits and logs see them."""

import pytest

from dwd.net.http.sockets import get_peer_host


@pytest.mark.parametrize(("given", "seen"), [("::ffff:10.0.0.1", "10.0.0.1"), ("::ffff:1", "::ffff:1"), ("::1", "::1")])
def test_only_mapped_addresses_become_ipv4(given: str, seen: str) -> None:
    assert get_peer_host((given, 1, 0, 0)) == seen
