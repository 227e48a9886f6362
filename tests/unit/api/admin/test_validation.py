"""The Validation service: what it tells of fields, and its verdicts."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import dwd.objects.core.names  # noqa: F401  # declares what is asked for
from dwd.api.admin.rpc.validation import ValidationServicer
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.work import Work
from dwd.objects.core.content_validator import ContentValidator
from dwd.pb.admin.v1 import validation_pb2 as pb
from dwd.runtime.clock import SystemClock
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.objects.bodies import ADMIN

NOBODY: Any = None


async def test_fields_are_told_with_their_rules() -> None:
    service = ValidationServicer(NOBODY)
    found = (await service.ListFields(pb.ListFieldsRequest(name="bucket.name"), NOBODY)).fields
    assert [one.name for one in found] == ["bucket.name"]
    assert found[0].rules[0] == pb.FieldRule(name="length", allowed="3 to 63 characters")
    assert len((await service.ListFields(pb.ListFieldsRequest(), NOBODY)).fields) > 1
    with pytest.raises(NotFound):
        await service.ListFields(pb.ListFieldsRequest(name="bucket.colour"), NOBODY)


@pytest.mark.parametrize(
    ("field", "value", "rule", "code"),
    [
        ("bucket.name", b"photos", "", ""),
        ("bucket.name", b"Photos", "characters", "objects.invalid_bucket_name"),
        ("object.key", b"a\xc0\xafb", "encoding", "objects.invalid_key"),
        ("object.new-key", b"../b", "traversal", "objects.key_climbs"),
    ],
)
async def test_verdict_is_that_of_the_door(field: str, value: bytes, rule: str, code: str) -> None:
    verdict = await ValidationServicer(NOBODY).TestField(pb.TestFieldRequest(name=field, value=value), NOBODY)
    assert (verdict.accepted, verdict.broken.name, verdict.code) == (not rule, rule, code)


@pytest.fixture
async def service(tmp_path: Path) -> AsyncIterator[ValidationServicer]:
    async with object_node(tmp_path) as node:
        await node.service.create_bucket(ADMIN, "photos", deadline=soon())
        context: Any = SimpleNamespace(
            objects=node.service, meta=node.meta, clock=SystemClock(), deadline=lambda seconds=10.0: soon()
        )
        yield ValidationServicer(context)


async def test_rules_of_a_bucket_are_added_replaced_and_taken_out(service: ValidationServicer) -> None:
    async def change(unset: tuple[str, ...] = (), **rules: Any) -> pb.BucketRules:
        request = pb.SetBucketRulesRequest(bucket="photos", rules=pb.BucketRules(**rules), unset=unset)
        return await service.SetBucketRules(request, NOBODY)

    await change(max_size=5, types=["Image/*"])
    assert await change(max_size=6) == pb.BucketRules(max_size=6, types=["image/*"])
    assert await change(("max-size",)) == pb.BucketRules(types=["image/*"])
    for wrong in ({"types": ["png"]}, {"key": "("}, {"schema": "{"}, {"schema": '{"typ": 1}'}, {"types": ["a/b"] * 65}):
        with pytest.raises(InvalidArgument):
            await change(**wrong)
    with pytest.raises(InvalidArgument):
        await change(("colour",))
    assert await service.GetBucketRules(pb.GetBucketRulesRequest(bucket="photos"), NOBODY) == await change()
    with pytest.raises(NotFound):
        await service.GetBucketRules(pb.GetBucketRulesRequest(bucket="none"), NOBODY)


async def test_verdict_on_a_file_is_that_of_a_put(service: ValidationServicer) -> None:
    rules = pb.BucketRules(max_size=50, schema='{"type": "object"}', key="[a-z]+")
    await service.SetBucketRules(pb.SetBucketRulesRequest(bucket="photos", rules=rules), NOBODY)

    async def verdict(key: str, head: bytes) -> str:
        request = pb.TestBucketRulesRequest(bucket="photos", key=key, size=len(head), head=head)
        return (await service.TestBucketRules(request, NOBODY)).broken.name

    assert await verdict("a", b"{}") == ""
    assert await verdict("../a", b"{}") == "traversal"
    assert await verdict("A", b"{}") == "key"
    assert await verdict("a", b"[]") == "schema"
    assert await verdict("a", b" " * 51) == "max-size"


async def test_one_document_is_tried_at_a_time(service: ValidationServicer, monkeypatch: pytest.MonkeyPatch) -> None:
    under_way, most = 0, 0

    def admit(*_arguments: object) -> Work[None]:
        nonlocal under_way, most
        under_way += 1
        most = max(most, under_way)
        yield
        under_way -= 1

    monkeypatch.setattr(ContentValidator, "admit_document", admit)
    request = pb.TestBucketRulesRequest(bucket="photos", key="a", size=2, head=b"{}")
    verdicts = await asyncio.gather(*(service.TestBucketRules(request, NOBODY) for _ in range(3)))
    assert (most, [one.accepted for one in verdicts]) == (1, [True] * 3)
