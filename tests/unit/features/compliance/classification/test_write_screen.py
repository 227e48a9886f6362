"""What writes are refused for, by every way into a bucket, and what the detectors propose."""

import asyncio
from dataclasses import replace

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import MIB
from dwd.features.compliance.classification.proposals import KIND, Proposals
from dwd.features.compliance.classification.write_screen import CARD_NUMBER, UNCLASSIFIED
from dwd.objects.bodies import GivenBody
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import Claim, CompletedPart, CopySource, ObjectHeaders
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.features.classification import CARD, MASKED, OWNER, keys, label, put, refused, setting

HL7 = b"MSH|^~\\&|lab\rPID|1||Doe"


async def begin(node: ObjectNode, key: str) -> str:
    begun = await node.service.create_upload(
        OWNER, "bkt", key, headers=ObjectHeaders(), checksum_kind=None, deadline=soon()
    )
    return begun.upload_id


async def upload(node: ObjectNode, key: str, *parts: bytes) -> None:
    name, named = await begin(node, key), []
    for number, data in enumerate(parts, 1):
        part = await node.service.put_part(OWNER, "bkt", key, name, number, GivenBody(data), deadline=soon())
        named.append(CompletedPart(number=number, etag=part.etag))
    await node.service.complete_upload(OWNER, "bkt", key, name, tuple(named), deadline=soon())


async def examined() -> None:
    await asyncio.gather(*(task for task in asyncio.all_tasks() if task.get_name() == "objects/detect"))


async def test_write_is_refused_under_soc2_when_it_has_no_class(node: ObjectNode) -> None:
    await put(node, "old", bytes(40_000))
    await setting(node, "compliance.soc2@bucket/bkt")
    await label(node, "internal", "in/")
    await label(node, "public", tag=("class", "public"))
    for attempt in (
        put(node, "a"),
        begin(node, "a"),
        node.service.copy(OWNER, CopySource(bucket="bkt", key="old"), "bkt", "a", deadline=soon()),
    ):
        with refused(UNCLASSIFIED):
            await attempt
    await put(node, "in/a")
    await put(node, "b", **{"class": "public"})
    assert await keys(node) == ["b", "in/a", "old"]


@pytest.mark.parametrize("before", [0, BLOCK_BYTES + 2**18 - 9])
async def test_nothing_is_stored_when_the_content_holds_a_card_number(node: ObjectNode, before: int) -> None:
    await setting(node, "compliance.pci")
    with refused(CARD_NUMBER) as caught:
        await put(node, "a", b" " * before + CARD.encode())
    assert MASKED in caught.value.message
    assert await keys(node) == []
    assert not node.shelf.held


async def test_card_number_is_refused_in_keys_metadata_and_tags(node: ObjectNode) -> None:
    await setting(node, "compliance.pci")
    await put(node, "a")
    for attempt in (
        put(node, f"cards/{CARD}"),
        put(node, "b", card=CARD),
        node.service.put(OWNER, "bkt", "b", GivenBody(b""), headers=ObjectHeaders(user={"c": CARD}), deadline=soon()),
        node.service.describe(OWNER, "bkt", "a", lambda old: replace(old, tags={"c": CARD}), deadline=soon()),
    ):
        with refused(CARD_NUMBER):
            await attempt


async def test_card_number_stays_where_the_class_is_pci_and_cannot_be_copied_out(node: ObjectNode) -> None:
    await put(node, "before", CARD.encode())
    await setting(node, "compliance.pci")
    await label(node, "pci", "vault/")
    await put(node, "vault/a", bytes(40_000) + CARD.encode() + bytes(40))
    source = CopySource(bucket="bkt", key="vault/a")
    with refused(CARD_NUMBER):
        await node.service.copy(OWNER, source, "bkt", "out", deadline=soon())
    with refused(CARD_NUMBER):
        await node.service.copy_part(OWNER, source, None, "bkt", "out", await begin(node, "out"), 1, deadline=soon())
    await setting(node, "classes.allowed_numbers", MASKED)
    await put(node, "test", CARD.encode())


async def test_upload_is_aborted_when_a_card_number_spans_two_parts(node: ObjectNode) -> None:
    await setting(node, "compliance.pci")
    filler = b" " * (5 * MIB)
    with refused(CARD_NUMBER):
        await upload(node, "a", filler + CARD[:7].encode(), CARD[7:].encode())
    assert (await node.service.list_uploads(OWNER, "bkt", deadline=soon())).uploads == ()
    await upload(node, "id", filler + CARD.encode(), b"0000 is the rest of a longer id")
    with refused(CARD_NUMBER):
        await upload(node, "last", b" " * 100 + CARD.encode())
    assert await keys(node) == ["id"]


async def test_detectors_propose_once_and_only_when_asked(node: ObjectNode) -> None:
    proposals = Proposals(node.meta, CLOCK)
    await put(node, "off/a", HL7)
    await setting(node, "classes.detect_percent", "100")
    await label(node, "phi", "known/")
    for key in ("known/a", "lab/a", "lab/b"):
        await put(node, key, HL7)
        await examined()
    (found,) = await proposals.all()
    assert (found.prefix, found.data_class, found.key) == ("lab/", "phi", "lab/a")
    assert b"Doe" not in node.meta.view.records(f"{KIND}/")[0].body
    assert not node.meta.view.classification("bkt").classify_object("lab/a", {})

    await proposals.close(found, dismissed_by="operator/ann")
    await put(node, "lab/c", HL7)
    await examined()
    assert [one.dismissed_by for one in await proposals.all()] == ["operator/ann"]


async def test_card_number_across_parts_is_found_under_a_customers_key(node: ObjectNode) -> None:
    await setting(node, "compliance.pci")
    service, own = node.service, Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=bytes(32))

    async def send(parts: dict[int, bytes], key: bytes = b"") -> None:
        begun = await service.create_upload(
            OWNER, "bkt", "a", headers=ObjectHeaders(), checksum_kind=None, encryption=own, deadline=soon()
        )
        place = (OWNER, "bkt", "a", begun.upload_id)
        put = {
            n: await service.put_part(*place, n, GivenBody(parts[n]), encryption=own, deadline=soon()) for n in parts
        }
        named = tuple(CompletedPart(number=n, etag=put[n].etag) for n in sorted(put))
        await service.complete_upload(*place, named, claim=Claim(customer_key=key), deadline=soon())

    left, right = b" " * (5 * MIB) + CARD[:7].encode(), CARD[7:].encode()
    for parts, key in (
        ({1: left, 2: right}, b""),
        ({2: right + b" " * 99, 1: left}, b""),
        ({1: left, 3: right}, own.customer_key),
    ):
        with refused(CARD_NUMBER):
            await send(parts, key)
    assert (await service.list_uploads(OWNER, "bkt", deadline=soon())).uploads == ()
    with pytest.raises(InvalidArgument, match="skips part numbers"):
        await send({1: left, 3: right})
    await send({1: left, 2: right + b"0000 is the rest of a longer id"})
