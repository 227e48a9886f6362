"""Tags and object lock through the gateway, on the real service."""

import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.api.s3.core.object_lock import read_retention, retention_document
from dwd.base.versions import Lock
from dwd.base.work import run_to_completion
from dwd.meta.core.control.commands import CreateUser
from tests.support.fakes.gateway import Answer, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node

LOCKED = {"x-amz-bucket-object-lock-enabled": "true"}
FAR = "2140-01-01T00:00:00.000Z"


@pytest.fixture
async def s3(tmp_path: Path) -> AsyncIterator[Gateway]:
    async with object_node(tmp_path) as node:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        async with gateway(objects=node.service) as running:
            await running.call("PUT", "/bkt")
            await running.call("PUT", "/locked", headers=LOCKED)
            await running.call("PUT", "/bkt/k", b"data")
            yield running


def texts(answer: Answer, name: str) -> list[str]:
    return re.findall(f"<{name}>([^<]*)</{name}>", answer.body.decode())


def tagging(**tags: str) -> bytes:
    inside = "".join(f"<Tag><Key>{key}</Key><Value>{value}</Value></Tag>" for key, value in tags.items())
    return f"<Tagging><TagSet>{inside}</TagSet></Tagging>".encode()


async def test_tags_of_an_object_come_go_and_are_counted(s3: Gateway) -> None:
    before = (await s3.call("HEAD", "/bkt/k")).headers["last-modified"]
    assert (await s3.call("PUT", "/bkt/k?tagging", tagging(b="2", a="1"))).status == 200
    assert texts(await s3.call("GET", "/bkt/k?tagging"), "Key") == ["a", "b"]
    head = await s3.call("HEAD", "/bkt/k")
    assert (head.headers["x-amz-tagging-count"], head.headers["last-modified"]) == ("2", before)
    assert (await s3.call("DELETE", "/bkt/k?tagging")).status == 204
    assert "x-amz-tagging-count" not in (await s3.call("GET", "/bkt/k")).headers


async def test_copy_takes_tags_as_its_directive_says(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt/k", b"data", headers={"x-amz-tagging": "a=1&b"})
    source = {"x-amz-copy-source": "/bkt/k"}
    await s3.call("PUT", "/bkt/kept", headers={**source, "x-amz-metadata-directive": "REPLACE"})
    assert texts(await s3.call("GET", "/bkt/kept?tagging"), "Value") == ["1", ""]
    replaced = {**source, "x-amz-tagging-directive": "REPLACE", "x-amz-tagging": "c=3"}
    await s3.call("PUT", "/bkt/new", headers=replaced)
    assert texts(await s3.call("GET", "/bkt/new?tagging"), "Key") == ["c"]


@pytest.mark.parametrize(
    ("tags", "code"),
    [
        (tagging(**{f"k{n}": "v" for n in range(11)}), "InvalidTag"),
        (tagging(**{"k" * 129: "v"}), "InvalidTag"),
        (tagging(k="v" * 257), "InvalidTag"),
        (tagging(**{"aws:k": "v"}), "InvalidTag"),
        (b"<Tagging><TagSet><Tag><Key>k</Key></Tag></TagSet></Tagging>", "MalformedXML"),
        (b"<Tagging></Tagging>", "MalformedXML"),
    ],
)
async def test_bad_tags_change_nothing(s3: Gateway, tags: bytes, code: str) -> None:
    refused = await s3.call("PUT", "/bkt/k?tagging", tags)
    assert (refused.status, texts(refused, "Code")) == (400, [code])
    assert texts(await s3.call("GET", "/bkt/k?tagging"), "Key") == []


async def test_bucket_has_tags_of_its_own(s3: Gateway) -> None:
    assert texts(await s3.call("GET", "/bkt?tagging"), "Code") == ["NoSuchTagSet"]
    assert (await s3.call("PUT", "/bkt?tagging", tagging(team="a&amp;b"))).status == 204
    assert texts(await s3.call("GET", "/bkt?tagging"), "Value") == ["a&amp;b"]
    assert (await s3.call("DELETE", "/bkt?tagging")).status == 204
    assert (await s3.call("GET", "/bkt?tagging")).status == 404


def rule(inside: str) -> bytes:
    retention = f"<Rule><DefaultRetention>{inside}</DefaultRetention></Rule>"
    enabled = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    return f"<ObjectLockConfiguration>{enabled}{retention}</ObjectLockConfiguration>".encode()


async def test_rule_of_the_bucket_locks_what_is_written(s3: Gateway) -> None:
    assert (await s3.call("PUT", "/locked?object-lock", rule("<Mode>GOVERNANCE</Mode><Days>3</Days>"))).status == 200
    assert texts(await s3.call("GET", "/locked?object-lock"), "Days") == ["3"]
    version = (await s3.call("PUT", "/locked/k", b"data")).headers["x-amz-version-id"]
    assert (await s3.call("HEAD", "/locked/k")).headers["x-amz-object-lock-mode"] == "GOVERNANCE"
    refused = await s3.call("DELETE", f"/locked/k?versionId={version}")
    assert (refused.status, texts(refused, "Code")) == (403, ["AccessDenied"])
    passed = {"x-amz-bypass-governance-retention": "true"}
    assert (await s3.call("DELETE", f"/locked/k?versionId={version}", headers=passed)).status == 204


async def test_lock_of_a_version_can_only_be_prolonged(s3: Gateway) -> None:
    until = {"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": FAR}
    assert (await s3.call("PUT", "/locked/k", b"data", headers=until)).status == 200
    shown = await s3.call("GET", "/locked/k?retention")
    assert (texts(shown, "Mode"), texts(shown, "RetainUntilDate")) == (["COMPLIANCE"], [FAR])
    for year, status in (("2139", 403), ("2141", 200)):
        body = (
            f"<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate></Retention>"
        )
        assert (await s3.call("PUT", "/locked/k?retention", body.encode())).status == status


async def test_legal_hold_is_put_and_taken_back(s3: Gateway) -> None:
    version = (await s3.call("PUT", "/locked/k", b"data")).headers["x-amz-version-id"]
    for state, status in (("ON", 403), ("OFF", 204)):
        body = f"<LegalHold><Status>{state}</Status></LegalHold>".encode()
        assert (await s3.call("PUT", "/locked/k?legal-hold", body)).status == 200
        assert texts(await s3.call("GET", "/locked/k?legal-hold"), "Status") == [state]
        assert (await s3.call("DELETE", f"/locked/k?versionId={version}")).status == status


@pytest.mark.parametrize(
    ("target", "body", "status", "code"),
    [
        ("/bkt?object-lock", rule("<Mode>GOVERNANCE</Mode><Days>1</Days>"), 409, "InvalidBucketState"),
        ("/locked?object-lock", rule("<Mode>GOVERNANCE</Mode><Days>0</Days>"), 400, "InvalidRetentionPeriod"),
        ("/locked?object-lock", rule("<Mode>governance</Mode><Days>1</Days>"), 400, "MalformedXML"),
        ("/locked?object-lock", rule("<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>"), 400, "MalformedXML"),
        ("/bkt/k?legal-hold", b"<LegalHold><Status>ON</Status></LegalHold>", 400, "InvalidRequest"),
        (
            "/locked?versioning",
            b"<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>",
            409,
            "InvalidBucketState",
        ),
    ],
)
async def test_lock_that_cannot_be_is_refused(s3: Gateway, target: str, body: bytes, status: int, code: str) -> None:
    answer = await s3.call("PUT", target, body)
    assert (answer.status, texts(answer, "Code")) == (status, [code])


def test_no_retention_is_written_as_it_is_read() -> None:
    assert run_to_completion(read_retention(retention_document(Lock()))) == Lock()
