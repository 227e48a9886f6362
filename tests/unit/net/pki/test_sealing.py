"""Boxes for one node."""

from pathlib import Path

import pytest

from dwd.base.errors import Corrupt, InvalidArgument, VersionRefused
from dwd.net.keys.node_encryption import decrypt_box, encrypt_for, key_pair_of, new_key_pair

GOLDEN = Path(__file__).parent / "golden"


@pytest.mark.parametrize("plain", [b"", b"x", bytes(100_000)])
def test_box_opens_when_key_and_context_match(plain) -> None:
    key = new_key_pair()
    assert decrypt_box(key, encrypt_for(key.public, plain, context=b"keyring"), context=b"keyring") == plain


def test_box_stays_closed_when_key_or_context_differ() -> None:
    key = new_key_pair()
    box = encrypt_for(key.public, b"secret", context=b"keyring")
    with pytest.raises(Corrupt):
        decrypt_box(new_key_pair(), box, context=b"keyring")
    with pytest.raises(Corrupt):
        decrypt_box(key, box, context=b"authority")


def test_box_stays_closed_when_any_byte_is_flipped() -> None:
    key = new_key_pair()
    box = encrypt_for(key.public, b"secret")
    for at in range(1, len(box)):
        flipped = bytearray(box)
        flipped[at] ^= 1
        with pytest.raises(Corrupt):
            decrypt_box(key, bytes(flipped))


def test_box_is_refused_when_cut_off_or_of_later_format() -> None:
    key = new_key_pair()
    box = encrypt_for(key.public, b"")
    with pytest.raises(Corrupt):
        decrypt_box(key, box[:-1])
    with pytest.raises(VersionRefused):
        decrypt_box(key, b"\x02" + box[1:])


def test_boxes_differ_when_sealed_twice() -> None:
    key = new_key_pair()
    assert encrypt_for(key.public, b"same") != encrypt_for(key.public, b"same")


@pytest.mark.parametrize("public", [b"", bytes(31), bytes(32)])
def test_sealing_is_refused_when_public_key_is_none(public) -> None:
    with pytest.raises(InvalidArgument):
        encrypt_for(public, b"secret")


def test_private_key_stays_hidden_when_printed() -> None:
    key = new_key_pair()
    assert repr(key.private) not in repr(key)
    assert key.private.hex() not in repr(key)


def test_released_box_opens_when_sealed_by_version_1() -> None:
    key = key_pair_of(bytes(range(32)))
    box = bytes.fromhex((GOLDEN / "sealed_box_v1.hex").read_text())
    assert decrypt_box(key, box, context=b"golden") == b"a sealed box of version 1"
