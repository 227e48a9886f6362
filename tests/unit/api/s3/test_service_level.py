"""What requests to S3 and to REST count as."""

from collections.abc import AsyncGenerator
from typing import Any

import pytest

from dwd.api.s3.core.routing import Operation
from dwd.api.s3.exchange import Reply
from dwd.api.s3.operations.table import HANDLERS
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.telemetry import S3_CLASSES, AccessRecord, count_request
from dwd.base.admission import Admission
from dwd.base.errors import Unavailable
from dwd.base.policy import Tier
from dwd.base.slo.meter import SloMeter
from dwd.base.slo.objectives import default_objectives
from dwd.base.validation.rates import Rate
from tests.support.fakes.gateway import gateway
from tests.support.fakes.rest import rest


def totals(meter: SloMeter) -> dict[str, int]:
    return {one.series.partition(":")[0]: one.total for one in meter.take()}


@pytest.mark.parametrize(
    ("told", "counted"),
    [
        ({"status": 200}, [(1, 0), (1, 0)]),
        ({"status": 404, "error": "objects.not_found"}, [(1, 0), (1, 0)]),
        ({"status": 200, "error": "client went away"}, [(1, 0)]),
        ({"status": 503, "error": "s3.slow_down"}, [(1, 1)]),
        ({"status": 500, "error": "gateway.failed"}, [(1, 1)]),
        ({"status": 403}, []),
        ({"status": 501}, []),
        ({"status": 0}, []),
    ],
)
def test_request_is_good_bad_or_not_valid(told: dict[str, Any], counted: list[tuple[int, int]]) -> None:
    meter = SloMeter()
    meter.set_objectives(default_objectives(Tier.SMB))
    count_request(meter, AccessRecord(request_id="1", method="GET", operation="GetObject", **told), 0.01, S3_CLASSES)
    assert [(one.total, one.bad) for one in meter.take()] == counted


async def test_answer_that_breaks_off_has_failed_though_its_status_was_200(monkeypatch: pytest.MonkeyPatch) -> None:
    async def pieces() -> AsyncGenerator[bytes]:
        yield b"half"
        raise Unavailable("blocks.unreadable", "too few fragments")

    async def handle(_exchange: object) -> Reply:
        return Reply(length=8, stream=pieces())

    monkeypatch.setitem(HANDLERS, Operation.GET_OBJECT, handle)
    async with gateway() as s3:
        s3.server.meter.set_objectives(default_objectives(Tier.SMB))
        with pytest.raises((EOFError, ConnectionError)):
            await s3.call("GET", "/photos/cat")
    assert [(one.bad, one.buckets, one.codes) for one in s3.server.meter.take()] == [
        (1, {"photos": 1}, {"blocks.unreadable": 1})
    ]


async def test_probe_of_a_load_balancer_does_not_count() -> None:
    async with gateway() as s3:
        s3.server.meter.set_objectives(default_objectives(Tier.SMB))
        s3.server.admission = lambda: Admission.CLOSED
        await s3.send(b"GET / HTTP/1.1\r\nHost: here\r\n\r\n")
        assert [(await s3.receive()).status, (await s3.call("GET", "/")).status] == [503, 503]
    assert totals(s3.server.meter) == {"availability": 1}


async def test_caller_over_its_own_rate_consumes_no_budget() -> None:
    async with gateway(GatewayOptions(port=0, rate=Rate(per_second=0.001, burst=1))) as s3:
        s3.server.meter.set_objectives(default_objectives(Tier.SMB))
        assert [(await s3.call("PUT", "/photos")).status for _ in range(2)] == [200, 503]
    assert totals(s3.server.meter) == {"availability": 1}


async def test_rest_counts_blobs_by_class_and_nothing_else() -> None:
    async with rest() as api:
        api.server.meter.set_objectives(default_objectives(Tier.SMB))
        await api.call("GET", "/healthz")
        for method, path, body in (
            ("PUT", "", None),
            ("PUT", "/k", b"x" * 2_000_000),
            ("HEAD", "/k", None),
            ("GET", "", None),
        ):
            assert (await api.call(method, f"/api/v1/blobs/photos{path}", body)).status < 300
    assert totals(api.server.meter) == {"availability": 4, "latency-small": 1, "latency-large": 1, "latency-list": 1}
