"""Readiness judges the standby's own protection, and automatic failover keeps its limit, on real daemons."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.daemons.clients import content
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


def test_broken_protection_is_not_ready_and_lag_holds_automatic_failover(tmp_path: Path) -> None:
    with federation(tmp_path, "eu,us,ap", witness="ap") as world:

        def run(region: str, line: str) -> dict:
            return world.dwctl(region, *line.split()).good().json

        def list_checks() -> list[tuple[str, str]]:
            findings = run("us", "failover readiness eu --to us")["findings"]
            return sorted((finding["check"], finding["severity"]) for finding in findings)

        world.bucket("shop")
        recipient = run("us", f"backup keygen {tmp_path / 'key'}")["recipient"]
        run("us", f"backup repo add vault {tmp_path / 'vault'} --recipient {recipient}")
        run("us", "backup policy set nightly --repo vault --schedule daily")
        run("us", "audit anchor add peer --region eu")
        assert list_checks() == [("audit", "advice"), ("backups", "warning")]
        run("us", "backup run nightly")
        until("the backup is known", lambda: list_checks() == [("audit", "advice")])

        run("us", "geo bucket shop --rpo 3600 --rpo-guard refuse")
        run("us", "failover auto --after-seconds 10")
        assert run("eu", "failover auto --max-lag-seconds 1")["after_seconds"] == 10
        run("eu", "geo bandwidth us 100KB/s")
        for number in range(16):
            world.s3["eu"].put_object(Bucket="shop", Key=str(number), Body=content(str(number), 2_000_000))
        until("us knows that it lags", lambda: _read_lag(run("us", "region health")) > 1)
        assert ("automatic_failover", "warning") in list_checks()
        world.dev("kill", "eu")
        until("an event says why", lambda: "region.failover_held" in str(run("us", "events")), seconds=120)
        assert run("us", "failover auto")["held_by_lag"]
        assert not run("us", "failover history")["failovers"]
        run("us", "failover auto --max-lag-seconds 0")
        until("an event names the bucket", lambda: "shop --rpo-guard off" in str(run("us", "events")), seconds=120)


def _read_lag(health: dict) -> float:
    (us,) = (region for region in health["regions"] if region["name"] == "us")
    return max((observation.get("lag_seconds") or 0 for observation in us["observations"]), default=0)
