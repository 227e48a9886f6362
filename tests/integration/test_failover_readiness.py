"""Readiness judges the standby's own protection, and automatic failover keeps its limit, on real daemons."""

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
        refusal = world.dwctl("eu", "failover", "auto", "--max-lag-seconds", "1").json
        assert refusal["error"]["code"] == "failover.lag_limit_too_low"
        assert run("eu", "failover auto --max-lag-seconds 30")["after_seconds"] == 10
        run("eu", "geo bandwidth us 100KB/s")
        for number in range(16):
            world.s3["eu"].put_object(Bucket="shop", Key=str(number), Body=content(str(number), 2_000_000))
        until("us knows that it lags", lambda: _read_lag(run("us", "region health")) > 13)
        assert ("automatic_failover", "warning") in list_checks()
        world.dev("kill", "eu")
        until("an event says why", lambda: "region.failover_held" in str(run("us", "events")), seconds=120)
        assert run("us", "failover auto")["held_by_lag"]
        assert not run("us", "failover history")["failovers"]
        run("us", "failover auto --max-lag-seconds 0")
        until("an event names the bucket", lambda: "shop --rpo-guard off" in str(run("us", "events")), seconds=120)


def test_idle_region_is_failed_over_at_the_lowest_lag_limit(tmp_path: Path) -> None:
    with federation(tmp_path, "eu,us,ap", witness="ap") as world:
        world.dwctl("us", "failover", "auto", "--after-seconds", "10", "--max-lag-seconds", "30").good()
        world.s3["eu"].put_object(Bucket=world.bucket("shop"), Key="a", Body=b"a")
        world.arrives("us", "shop", "a", b"a")
        world.dwctl("eu", "wait", "lag<1s", "region/us=healthy").good()
        until("us is ready", lambda: world.dwctl("us", "failover", "readiness").good())
        world.cut("eu")
        until("us takes over", lambda: world.dwctl("us", "failover", "history").good().json["failovers"])
        assert "region.failover_held" not in world.dwctl("us", "events").good().out


def _read_lag(health: dict) -> float:
    (us,) = (region for region in health["regions"] if region["name"] == "us")
    return max((observation.get("lag_seconds") or 0 for observation in us["observations"]), default=0)
