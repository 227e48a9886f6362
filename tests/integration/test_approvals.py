"""Destructive operations alert both regions, and wait while a delay is set, on real daemons."""

import json
import re
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.console.visitor import Visitor
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import until
from tests.support.fakes.vendors import Hook

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


class Admin:
    def __init__(self, world: Federation, region: str, *options: str) -> None:
        self.world, self.region, self.options = world, region, options

    def run(self, line: str, *more: str, code: int = 0) -> Any:
        ran = self.world.dwctl(self.region, *line.split(), *more, *self.options)
        assert ran.code == code, (line, ran)
        return ran.json

    def request(self, line: str, *more: str) -> str:
        """Runs a command that must wait, and returns the IDs of its requests."""
        ran = self.world.dwctl(self.region, *line.split(), *more, *self.options)
        assert ran.code == 4, (line, ran)
        error = json.loads(ran.err.splitlines()[-1])["error"]
        assert error["code"] == "approval.required", error
        return error["fields"]["approval"]

    def add(self, name: str) -> Admin:
        self.run(f"operator add {name} --role admin --out {self.world.root / name}")
        return Admin(self.world, self.region, "--context", str(self.world.root / name / "cluster.json"))

    def list_alerts(self, rule: str) -> set[str]:
        return {alert["summary"] for alert in self.run("alert list")["alerts"] if alert["rule"] == rule}

    def post(self, token: str, path: str, **body: object) -> tuple[int, Any]:
        url = f"http://{self.world.clusters[self.region].node('n1')['admin']}/api/v1/{path}"
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        try:
            response = urllib.request.urlopen(
                urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=60
            )
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, json.load(response)


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Federation]:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    with federation(tmp_path / "world") as made:
        for bucket in ("shop", "logs"):
            made.s3["eu"].put_object(Bucket=made.bucket(bucket), Key="k", Body=b"1")
        yield made


def test_destruction_alerts_both_regions(world: Federation, tmp_path: Path) -> None:
    eu, us = Admin(world, "eu"), Admin(world, "us")
    with Hook() as near, Hook() as far:
        us.run("alert channels add far", *far.arguments(tmp_path))
        for _ in range(2):
            eu.run("alert channels add near --replace", *near.arguments(tmp_path))
        recipient = eu.run(f"backup keygen {tmp_path / 'key'}")["recipient"]
        eu.run(f"backup repo add vault {tmp_path / 'vault'} --recipient {recipient}")
        eu.run("backup policy set nightly --repo vault --bucket shop")
        eu.run("backup run nightly")
        eu.run("bucket empty shop --dry-run")
        eu.run("backup prune vault --dry-run")
        eu.run("backup prune vault --yes")
        eu.run("alert silence add node=n1 --for 1h --comment repairs")
        assert eu.run("approval list --all")["approvals"] == []

        eu.run("backup policy remove absent --yes", code=3)
        with world.apart("eu", "us"):
            eu.run("alert channels remove near --yes")
        eu.run("bucket empty shop --yes")
        eu.run("backup run nightly")
        eu.run("backup policy set nightly --keep-last 1")
        eu.run("backup prune vault --forget b1 --yes")
        eu.run("geo bucket logs --regions eu --yes")
        eu.run("region drain us --yes")
        eu.run("region remove us --yes")
        expected = {
            f"operator/operator in eu removed protection: {what}"
            for what in (
                "remove alert channel near",
                "empty bucket shop",
                "change keep_last of backup policy nightly",
                "prune b1 of repository vault",
                "drop copies of bucket logs in us",
                "remove region us",
            )
        }
        until("eu alerts", lambda: eu.list_alerts("ProtectionRemoved") == expected)
        until("us alerts", lambda: us.list_alerts("ProtectionRemoved") == expected)
        assert eu.run("status")["alerts"]["destructive"] == len(expected)
        until("the removed channel hears", lambda: "remove alert channel near" in str(near.taken))
        until("the removed region's channel hears", lambda: "remove region us" in str(far.taken))


def test_delay_holds_every_entrance_in_both_regions(world: Federation, tmp_path: Path) -> None:
    eu, us = Admin(world, "eu"), Admin(world, "us")
    bob, token = eu.add("bob"), eu.run("token create ci --role admin")["secret"]
    eu.run("geo bucket shop --regions eu,us --yes")
    eu.run("settings set approvals.delay 1h")
    eu.request("settings rollback --yes")
    puppet = eu.add("puppet")
    eu.run("settings set approvals.delay 2h")
    check_entrances(eu, us, token, tmp_path)

    request = eu.request("bucket empty shop --yes")
    asked = "operator/operator in eu asks to empty bucket shop"
    until("both regions alert", lambda: all(asked in each.list_alerts("DestructionRequested") for each in (eu, us)))
    for dependent in (eu, puppet, bob.add("late")):
        assert dependent.run(f"approval approve {request}", code=7)["error"]["code"] == "approval.not_independent"
    eu.run(f"approval approve {puppet.request('bucket empty shop --yes')}", code=7)
    assert eu.post(token, f"approvals/{request}:approve")[0] == 403
    us.run(f"approval approve {request}", code=8)
    us.run(f"approval cancel {request}")
    bob.run(f"approval approve {request}", code=8)
    assert world.read("eu", "shop", "k") == b"1"
    bob.run(f"approval approve {eu.request('bucket empty shop --yes')}")
    eu.run("bucket empty shop --yes")
    assert world.read("eu", "shop", "k") is None

    (file := tmp_path / "cluster.yaml").write_text(
        "settings: {approvals.delay: 10s}\nbuckets: {logs: {replication: {regions: [eu]}}}"
    )
    requests = eu.request(f"apply -f {file} --yes")
    assert len(bob.run(f"approval approve {requests}")["approvals"]) == 2
    eu.run(f"apply -f {file} --yes")
    us.run("region drain us --yes")
    us.run("region undrain us")
    eu.run(f"approval cancel {eu.request('settings set approvals.delay off')}")  # the rollback's, which waits an hour
    request = eu.request("settings set approvals.delay off")
    until("the delay passes", lambda: eu.run(f"approval show {request}")["state"] == "ready")
    eu.run("settings set approvals.delay off")
    until("us has no delay", lambda: us.run("approval list")["delay_seconds"] == 0)
    world.s3["eu"].delete_bucket_replication(Bucket="shop")
    until("us names the key", lambda: any("with key" in text for text in us.list_alerts("ProtectionRemoved")))


def check_entrances(eu: Admin, us: Admin, token: str, folder: Path) -> None:
    us.request("geo bucket shop --regions us --yes")
    with eu.world.apart("eu", "us"):
        us.request("bucket empty logs --yes")
    eu.request("alert silence add severity=critical --for 1h --comment quiet")
    eu.request("node join-token")
    eu.request("alert rules disable ProtectionRemoved")
    eu.request("worker set alerting.outbox --pause")
    console, page = Visitor.by_link(eu.run("console")["url"]), "/ui/jobs/plan?kind=bucket.empty&bucket=logs"
    plan = re.findall(r'name="plan" value="([^"]*)"', console.get(page).html)[0]
    assert console.post(page, action="start", plan=plan).json["code"] == "approval.required"
    status, problem = eu.post(token, "jobs", kind="bucket.empty", arguments={"bucket": "shop"})
    assert (status, problem["code"]) == (409, "approval.required")
    with pytest.raises(ClientError, match=r"AccessDenied.*stop replicating bucket shop to us must wait"):
        eu.world.s3["eu"].delete_bucket_replication(Bucket="shop")
    for verb, arguments in (("bucket.empty", {}), ("BucketRegions/SetBucketRegions", {"regions": ["eu"]})):
        steps = [{"do": verb, "with": {"bucket": "shop", **arguments}}]
        (file := folder / "wipe.yaml").write_text(json.dumps({"name": "wipe", "summary": "Wipe.", "steps": steps}))
        assert "must wait until" in str(eu.run(f"runbook run {file} --yes", code=1))
