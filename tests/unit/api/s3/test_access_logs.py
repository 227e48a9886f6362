"""Access logs: what a line tells, and that they come where the bucket wants them."""

import asyncio
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwd.api.s3 import access_logs
from dwd.api.s3.access_logs import AccessLogs
from dwd.api.s3.core.access_lines import KIND, Access, LogTarget, Touched, encode_target, format_access_line
from dwd.meta.core.control.commands import CreateUser
from dwd.objects.values import ListRequest, ObjectInfo
from dwd.runtime.worker import Progress
from tests.support.fakes.gateway import ALICE, Gateway, gateway
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_objects import MemoryObjects
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import object_node


@pytest.fixture
async def s3(tmp_path: Path) -> AsyncIterator[Gateway]:
    async with object_node(tmp_path) as node:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        async with gateway(objects=node.service) as running:
            for bucket in ("bkt", "logs"):
                await running.call("PUT", f"/{bucket}")
            yield running


def status(bucket: str, more: str = "") -> bytes:
    inside = f"<TargetBucket>{bucket}</TargetBucket><TargetPrefix>bkt/</TargetPrefix>{more}"
    return f"<BucketLoggingStatus><LoggingEnabled>{inside}</LoggingEnabled></BucketLoggingStatus>".encode()


async def told(s3: Gateway) -> list[str]:
    """All lines so far."""
    await s3.server.logs.deliver()
    names = re.findall(r"<Key>(.*?)</Key>", (await s3.call("GET", "/logs")).body.decode())
    return "".join([(await s3.call("GET", f"/logs/{name}")).body.decode() for name in names]).splitlines()


async def test_requests_of_a_bucket_are_told_in_another(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt/before", b"data")
    assert (await s3.call("PUT", "/bkt?logging", status("logs"))).status == 200
    assert b"<TargetPrefix>bkt/</TargetPrefix>" in (await s3.call("GET", "/bkt?logging")).body
    await s3.call("GET", "/bkt/none%20such")
    log = await told(s3)
    assert "before" not in "".join(log)
    assert ' none%20such "GET /bkt/none%20such HTTP/1.1" 404 ' in log[-1]
    assert (log[-1].split()[0], log[-1].split()[5]) == ("alice", "alice")


async def test_lines_have_the_fields_and_names_of_aws(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt?logging", status("logs"))
    await s3.call("PUT", "/bkt/k", b"data")
    await s3.call("GET", "/bkt/k", headers={"range": "bytes=0-0"})
    await s3.call("PUT", "/bkt/copy", headers={"x-amz-copy-source": "bkt/k"})
    await s3.call("POST", "/bkt?delete", b"<Delete><Object><Key>k</Key></Object></Delete>")
    await s3.call("GET", "/bkt/k?tagging")
    lines = [re.findall(r'\[.*?\]|".*?"|\S+', one) for one in await told(s3)]
    assert {(len(one), one[19], one[21]) for one in lines} == {(26, "SigV4", "AuthHeader")}
    assert [(one[6], one[7], one[10], one[12]) for one in lines] == [
        ("REST.PUT.LOGGING_STATUS", "-", "-", "-"),
        ("REST.PUT.OBJECT", "k", "-", "4"),
        ("REST.GET.OBJECT", "k", "-", "4"),
        ("REST.COPY.OBJECT", "copy", "-", "-"),
        ("REST.COPY.OBJECT_GET", "k", "-", "-"),
        ("REST.POST.MULTI_OBJECT_DELETE", "-", "-", "-"),
        ("BATCH.DELETE.OBJECT", "k", "-", "-"),
        ("REST.GET.OBJECT_TAGGING", "k", "NoSuchKey", "-"),
    ]


async def test_last_lines_are_put_under_partitioned_names_when_the_server_stops() -> None:
    objects = MemoryObjects(CLOCK)
    async with gateway(objects=objects) as s3:
        await s3.call("PUT", "/bkt")
        partitioned = "<TargetObjectKeyFormat><PartitionedPrefix/></TargetObjectKeyFormat>"
        await s3.call("PUT", "/bkt?logging", status("bkt", partitioned))
        assert b">DeliveryTime<" in (await s3.call("GET", "/bkt?logging")).body
    (log,) = (await objects.list(ALICE, ListRequest(bucket="bkt"), deadline=soon())).objects
    assert re.fullmatch(r"bkt/alice/us-east-1/bkt/(\d+)/(\d+)/(\d+)/\1-\2-\3-[-\w]+", log.key)


async def test_log_cannot_go_to_a_bucket_that_is_not_there(s3: Gateway) -> None:
    assert (await s3.call("PUT", "/bkt?logging", status("nowhere"))).status == 404


async def test_bucket_that_is_logged_into_itself_gets_no_lines_of_its_logs(s3: Gateway) -> None:
    assert (await s3.call("PUT", "/bkt?logging", status("bkt"))).status == 200
    for _ in range(3):
        await s3.server.logs.deliver()
    assert (await s3.call("GET", "/bkt")).body.count(b"<Key>") == 1


async def test_address_is_told_of_a_client_that_went_away(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt?logging", status("logs"))
    await s3.send(s3.signed("PUT", "/bkt/k", length=10) + b"half")
    s3.forget()
    log: list[str] = []
    async with asyncio.timeout(20):
        while not log:
            log = [one for one in await told(s3) if "REST.PUT.OBJECT" in one]
    assert log[0].split()[4] == "127.0.0.1"


class Busy(MemoryObjects):
    """A store where a line comes in whenever an object is put."""

    logs: AccessLogs

    async def put(self, *args: Any, **named: Any) -> ObjectInfo:
        list(self.logs.record_request(access()))
        return await super().put(*args, **named)


async def test_lines_that_come_while_an_object_is_put_wait_for_the_next_time() -> None:
    objects, clock = Busy(CLOCK), ManualClock()
    objects.logs = AccessLogs(objects, clock, region="eu", keep_seconds=60)
    for bucket in ("b", "logs"):
        await objects.create_bucket(ALICE, bucket, deadline=soon())
    target = encode_target(LogTarget(bucket="logs", prefix=""))
    await objects.set_document(ALICE, "b", KIND, target, deadline=soon())
    list(objects.logs.record_request(access()))
    clock.advance(59.5)
    await objects.logs.work()
    assert objects.logs.idle_seconds == pytest.approx(0.5)
    clock.advance(11)
    assert await objects.logs.work() is Progress.IDLE
    page = await objects.list(ALICE, ListRequest(bucket="logs"), deadline=soon())
    assert len(page.objects) == 1


async def test_flood_is_delivered_early_and_costs_other_buckets_no_line(
    s3: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(access_logs, "KEPT_BYTES_MAX", 20_000)
    monkeypatch.setattr(access_logs, "OBJECT_BYTES_MAX", 5_000)
    await s3.call("PUT", "/loud")
    for bucket in ("bkt", "loud"):
        await s3.call("PUT", f"/{bucket}?logging", status("logs"))
    for _ in range(10):
        await s3.call("GET", "/bkt/quiet")
    for _ in range(10):
        await s3.call("GET", "/loud/k", headers={"referer": "x" * 4_000})
    await s3.server.logs.work()
    assert b"<Key>" in (await s3.call("GET", "/logs")).body
    assert sum("quiet" in one for one in await told(s3)) == 10


async def test_lines_of_a_batch_are_bounded_and_made_in_turns(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt?logging", status("logs"))
    touched = [Touched(operation="BATCH.DELETE.OBJECT", bucket="bkt", key="k" * 9_000, version="v" * 9_000)] * 100
    assert len(list(s3.server.logs.record_request(access(), touched))) > 1
    assert [len(one) < 3_000 for one in await told(s3) if "BATCH" in one] == [True] * 100


def access(**changed: str) -> Access:
    said: dict[str, Any] = {
        "bucket": "b",
        "unix_ms": 1_700_000_000_000,
        "address": "::1",
        "requester": "",
        "request_id": "R",
        "operation": "REST.GET.OBJECT",
        "key": "a b\nc",
        "request": "GET / HTTP/1.1",
        "status": 200,
        "error": "",
        "sent": 0,
        "milliseconds": 3,
        "referer": "",
        "agent": "",
        "size": None,
        **dict.fromkeys(("version", "signature_version", "auth_type", "host", "tls_version"), ""),
    }
    return Access(**{**said, **changed})


def test_nothing_of_a_client_can_end_a_field_or_the_line() -> None:
    found = format_access_line(access(agent='x" 200 -\n1.2.3.4 forged')).decode()
    assert found.count("\n") == 1
    assert found.count('"') == 4
    assert "[14/Nov/2023:22:13:20 +0000] ::1 - R REST.GET.OBJECT a%20b%0Ac" in found


def test_line_is_written_when_the_client_sends_what_is_no_utf_8() -> None:
    assert b'"%FF"' in format_access_line(access(agent="\udcff"))


@pytest.mark.parametrize(
    ("request_", "told"),
    [
        ("GET /b/k?AWSAccessKeyId=A&Signature=s3cret%3D&Expires=1 HTTP/1.1", "A&Signature=-&Expires=1 HTTP/1.1"),
        ("GET /b/k?X-Amz-Date=D&X-Amz-Signature=s3cret HTTP/1.1", "X-Amz-Date=D&X-Amz-Signature=- HTTP/1.1"),
        ("GET /b/k?X-Amz-Security-Token=s3cret HTTP/1.1", "k?X-Amz-Security-Token=- HTTP/1.1"),
    ],
)
def test_line_tells_no_signature(request_: str, told: str) -> None:
    found = format_access_line(access(request=request_, referer="http://there" + request_.split()[1])).decode()
    assert told in found
    assert "s3cret" not in found
