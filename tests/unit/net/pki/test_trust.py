"""Bundles of authorities: whom they hold, who signed what."""

import pytest

from dwd.base.errors import Corrupt, Unauthenticated
from dwd.base.ids import NodeId
from dwd.net.pki import identity
from dwd.net.pki.authority import create_authority
from dwd.net.pki.credentials import generate_key_and_csr
from dwd.net.pki.trust import (
    AUTHORITIES_MAX,
    authority_name,
    authority_names,
    build_ca_bundle,
    find_issuer,
    parse_ca_bundle,
)


def test_a_bundle_holds_each_authority_once_in_order(authority, clock) -> None:
    other = create_authority(authority.cluster_id, clock=clock)
    bundle = build_ca_bundle((other.certificate, authority.certificate, b"\n" + other.certificate))
    assert authority_names(bundle) == (authority_name(other.certificate), authority_name(authority.certificate))


@pytest.mark.parametrize("content", [b"", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"])
def test_what_is_no_bundle_is_refused(content) -> None:
    with pytest.raises(Unauthenticated):
        parse_ca_bundle(content)


def test_a_bundle_is_bounded(authority, clock) -> None:
    many = [create_authority(authority.cluster_id, clock=clock).certificate for _ in range(AUTHORITIES_MAX + 1)]
    with pytest.raises(Unauthenticated):
        parse_ca_bundle(b"".join(many))


def test_the_issuer_is_found_wherever_it_stands(authority, clock) -> None:
    other = create_authority(authority.cluster_id, clock=clock)
    signed = authority.sign_node(generate_key_and_csr().request, NodeId(1), clock=clock)
    found = find_issuer(signed, build_ca_bundle((other.certificate, authority.certificate)))
    assert found is not None
    assert authority_name(found) == authority_name(authority.certificate)
    assert find_issuer(signed, other.certificate) is None


def test_a_node_trusts_two_authorities_after_it_was_read_again(tmp_path, authority, clock, new_identity) -> None:
    present = new_identity(5)
    identity.create(tmp_path / "identity", present)
    other = create_authority(authority.cluster_id, clock=clock)
    trusting = identity.set_trusted_authorities(
        tmp_path / "identity", present, (other.certificate, authority.certificate)
    )
    assert identity.load(tmp_path / "identity", clock=clock) == trusting
    assert identity.issuer_name(trusting) == authority_name(authority.certificate)
    assert set(identity.get_ca_validity_periods(trusting)) == {
        authority_name(authority.certificate),
        authority_name(other.certificate),
    }


def test_the_authority_of_the_own_certificate_cannot_be_left_out(tmp_path, authority, clock, new_identity) -> None:
    present = new_identity(5)
    identity.create(tmp_path / "identity", present)
    other = create_authority(authority.cluster_id, clock=clock)
    with pytest.raises(Corrupt):
        identity.set_trusted_authorities(tmp_path / "identity", present, (other.certificate,))
    assert identity.load(tmp_path / "identity", clock=clock) == present
