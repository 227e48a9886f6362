"""Encryption options and the tags of a new bucket are kept, and a refused request changes nothing."""

from pathlib import Path

import pytest

from dwd.api.s3.options import GatewayOptions
from dwd.meta.core.control.commands import CreateNamedKey
from dwd.net.keys.data_keys import new_named_key
from dwd.objects.core.encryption_options import ENCRYPTION_OPTIONS, EncryptionOptions, encode_options
from dwd.objects.encryption import KmsOptions
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.gateway import gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.fakes.regions import BUCKET, USER, federation
from tests.support.s3.access import Door, door, text
from tests.support.s3.forms import FORM_TYPE, form
from tests.support.s3.requests import MINE, SSE, named

__all__ = ["door"]
CONTEXT, BUCKET_KEY = f"{SSE}-context", f"{SSE}-bucket-key-enabled"
KMS = (
    "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>k</KMSMasterKeyID>"
    "</ApplyServerSideEncryptionByDefault><BucketKeyEnabled>true</BucketKeyEnabled>"
)
BLOCK = "<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>"


async def add_key(node: ObjectNode) -> None:
    await node.meta.control(CreateNamedKey(name="k", sealed_key=new_named_key(node.ring, "k")), deadline=soon())


async def configure(door: Door, rule: str) -> int:
    await door.alice("PUT", "/bkt")
    document = f"<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>"
    return (await door.alice("PUT", "/bkt?encryption", document.encode())).status


async def test_object_takes_its_options_from_the_request_or_else_the_bucket(door: Door) -> None:
    await add_key(door.node)
    await configure(door, KMS)
    copy = {"x-amz-copy-source": "bkt/a"}
    for key, said, kept in (
        ("a", {CONTEXT: "e30="}, ("e30=", "true")),
        ("b", copy, (None, "true")),
        ("c", {**copy, CONTEXT: "eyB9", BUCKET_KEY: "false"}, ("eyB9", None)),
        ("d", {SSE: "AES256", BUCKET_KEY: "true"}, (None, None)),
    ):
        written = await door.alice("PUT", f"/bkt/{key}", bytes(2 << 20 if key == "a" else 0), said)
        for answer in (written, await door.alice("HEAD", f"/bkt/{key}")):
            assert (answer.status, answer.headers.get(CONTEXT), answer.headers.get(BUCKET_KEY)) == (200, *kept)
    for said in ({CONTEXT: "W10="}, {CONTEXT: "!"}, {CONTEXT: "e30=", SSE: "AES256"}, {BUCKET_KEY: "yes"}):
        assert text(await door.alice("PUT", "/bkt/e", headers=said), "Code") == "InvalidArgument"


async def test_answers_to_parts_and_forms_repeat_the_encryption(door: Door) -> None:
    await add_key(door.node)
    await configure(door, KMS)
    posted = await door.alice("POST", "/bkt", form({"key": "a", CONTEXT: "e30="}, b"x"), FORM_TYPE)
    assert (posted.headers.get(CONTEXT), posted.headers.get(BUCKET_KEY)) == ("e30=", "true")
    upload = text(await door.alice("POST", "/bkt/k?uploads"), "UploadId")
    for said in ({}, {"x-amz-copy-source": "bkt/a"}):
        part = await door.alice("PUT", f"/bkt/k?uploadId={upload}&partNumber=1", headers=said)
        assert part.headers.get(BUCKET_KEY) == "true"
    async with gateway(GatewayOptions(port=0, customer_keys_over_http=True), door.node.service) as secure:
        posted = await secure.call("POST", "/bkt", form({"key": "a", **MINE}, b"x"), FORM_TYPE)
    assert posted.headers.get(f"{SSE}-customer-key-md5") in MINE.values()


async def test_customer_keys_are_refused_while_the_bucket_blocks_them(door: Door) -> None:
    await configure(door, BLOCK)
    assert text(await door.alice("GET", "/bkt?encryption"), "EncryptionType") == "SSE-C"
    async with gateway(GatewayOptions(port=0, customer_keys_over_http=True), door.node.service) as secure:
        assert (await secure.call("PUT", "/bkt/k", headers=MINE)).status == 403
        assert (await secure.call("POST", "/bkt/k?uploads", headers=MINE)).status == 403
        await secure.call("DELETE", "/bkt?encryption")
        assert (await secure.call("PUT", "/bkt/k", headers=MINE)).status == 200


@pytest.mark.slow
async def test_options_reach_other_regions(tmp_path: Path) -> None:
    async with federation(tmp_path, "east", "west") as world:
        (east, west), options = world.sites, EncryptionOptions(bucket_key=True)
        for site in world.sites:
            await add_key(site.node)
        await east.objects.set_bucket_at_rest(USER, BUCKET, options=options, deadline=soon())
        await east.put("a", b"1", headers=ObjectHeaders(kms=KmsOptions(context="e30=")), encryption=named("k"))
        await world.converge()
        assert west.objects.known_document(BUCKET, ENCRYPTION_OPTIONS) == encode_options(options)
        found = await west.objects.head(USER, BUCKET, "a", deadline=soon())
        assert found.headers.kms == KmsOptions(context="e30=", bucket_key=True)


async def test_create_bucket_changes_nothing_when_its_tags_are_refused(door: Door) -> None:
    async def create(key: str) -> int:
        tags = f"<Tags><Tag><Key>{key}</Key><Value/></Tag></Tags>"
        document = f"<CreateBucketConfiguration>{tags}</CreateBucketConfiguration>"
        return (await door.alice("PUT", "/bkt", document.encode())).status

    assert (await create("aws:a"), (await door.alice("HEAD", "/bkt")).status) == (400, 404)
    assert [await create(key) for key in "aab"] == [200, 200, 409]
    assert text(await door.alice("GET", "/bkt?tagging"), "Key") == "a"
