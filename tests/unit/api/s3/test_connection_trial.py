"""The readiness trial tells a listener that works from one that has not answered."""

from dwd.api.s3.connection_trial import TRIAL_HEADER
from dwd.base.admission import Admission
from dwd.base.errors import Busy
from dwd.features.readiness.collection import _send_request
from dwd.objects.s3client.core.address import ServerAddress
from dwd.regions.failover.core.inventory import NO_ANSWER, WORKS
from dwd.runtime.clock import SystemClock
from tests.support.fakes.gateway import gateway

PLACE = ServerAddress(endpoint="http://host", region="us-east-1")


async def test_node_out_of_service_is_tried_and_a_503_is_no_answer() -> None:
    def shed() -> bool:
        raise Busy("gateway.busy", "too many requests")

    async with gateway() as running:
        address, now_ms = f"127.0.0.1:{running.port}", SystemClock().unix_ms()
        running.server.admission = lambda: Admission.CLOSED
        assert await _send_request(address, PLACE, now_ms) == WORKS
        running.server.is_setting_up = shed
        assert await _send_request(address, PLACE, now_ms) == NO_ANSWER


async def test_write_with_the_header_of_a_trial_is_not_acknowledged_unseen() -> None:
    async with gateway() as running:
        assert (await running.call("PUT", "/missing/key", b"data", {TRIAL_HEADER: "1"})).status == 404
