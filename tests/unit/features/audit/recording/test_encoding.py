"""The bytes of acts, records and roots never change, and no field is outside them."""

from dataclasses import fields, replace
from hashlib import sha256

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given, settings
from hypothesis import strategies as st

from dwd.base.errors import Corrupt
from dwd.base.formats.audit.events import (
    TEXT_BYTES_MAX,
    TEXT_FIELDS,
    AuditEvent,
    Kind,
    Outcome,
    decode_event,
    encode_event,
)
from dwd.base.formats.audit.merkle import Tree
from dwd.base.formats.audit.records import GENESIS, hash_record
from dwd.base.formats.audit.roots import Root
from dwd.base.ids import ClusterId, Stamp
from tests.support.sampling import examples

ACT = AuditEvent(at_ms=258, kind=Kind.READ, outcome=Outcome.OK, action="a", user="jö", detail="d")
GOLDEN = bytes.fromhex("01 0000000000000102 0004 0002 0001 0000 0003" + "0000" * 10 + "0001") + "readokajöd".encode()
ROOT = Root(
    cluster=ClusterId("c" * 32),
    number=1,
    first=2,
    last=3,
    stamp=Stamp(4),
    tree=b"t" * 32,
    head=b"h" * 32,
    previous=GENESIS,
)


def test_released_forms_stay_as_they_are() -> None:
    assert (encode_event(ACT), decode_event(GOLDEN)) == (GOLDEN, ACT)
    numbers = b"".join(number.to_bytes(8) for number in (1, 2, 3, 4))
    assert hash_record(1, 2, 3, b"p" * 32, GOLDEN) == sha256(b"\0\1" + numbers[:24] + b"p" * 32 + GOLDEN).digest()
    assert ROOT.message == b"dwd audit root 1\n" + b"c" * 32 + numbers + b"t" * 32 + b"h" * 32 + GENESIS


@settings(max_examples=examples(40))
@given(st.dictionaries(st.sampled_from(TEXT_FIELDS[2:]), st.text("a\0\nö€", max_size=5)))
def test_act_comes_back_as_it_was(texts: dict[str, str]) -> None:
    act = replace(ACT, **texts)  # type: ignore[arg-type]
    assert decode_event(encode_event(act)) == act


@pytest.mark.parametrize("text", ["x" * 70_000, "xö" * 20_000, "\ud800"])
def test_text_that_does_not_fit_is_made_to_and_stays_apart_from_others(text: str) -> None:
    body = encode_event(replace(ACT, after=text))
    assert len(decode_event(body).after.encode()) <= TEXT_BYTES_MAX
    assert encode_event(decode_event(body)) == body != encode_event(replace(ACT, after=text + "y"))


@pytest.mark.parametrize("body", [b"", GOLDEN[:-1], GOLDEN + b"x", b"\2" + GOLDEN[1:], GOLDEN.replace(b"ok", b"no")])
def test_other_bytes_are_refused(body: bytes) -> None:
    with pytest.raises(Corrupt, match=r"audit\.malformed"):
        decode_event(body)


def test_signature_covers_every_field_of_a_root() -> None:
    key = Ed25519PrivateKey.generate()
    root, public = replace(ROOT, signature=key.sign(ROOT.message)), key.public_key().public_bytes_raw()
    assert root.is_signed_by(public)
    assert not root.is_signed_by(b"no key")
    for field in fields(Root):
        value = getattr(root, field.name)
        other = value + 1 if isinstance(value, int) else value[:-1] + ("d" if isinstance(value, str) else b"??")
        assert not replace(root, **{field.name: other}).is_signed_by(public), field.name


def test_tree_is_that_of_rfc_9162_also_when_it_goes_on_from_its_peaks() -> None:
    def defined(leaves: list[bytes]) -> bytes:
        if len(leaves) == 1:
            return leaves[0]
        split = 1 << (len(leaves) - 1).bit_length() - 1
        return sha256(b"\1" + defined(leaves[:split]) + defined(leaves[split:])).digest()

    leaves, tree = [sha256(bytes([0, number])).digest() for number in range(35)], Tree()
    assert tree.root() == sha256(b"").digest()
    for size, leaf in enumerate(leaves, 1):
        tree = Tree(tree.size, tree.peaks)
        tree.add(leaf)
        assert tree.root() == defined(leaves[:size])
