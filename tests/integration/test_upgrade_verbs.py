"""dwctl upgrade and its API on the shared cluster, which has no supervisors: nothing can be started there."""

import json
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from dwd.base.releases import THIS, THIS_SERIES
from dwd.features.upgrade.core.preflight import Check
from tests.support.daemons.harness import Cluster

PATCH = f"{THIS.series}.{THIS.patch + 1}"


def test_pre_flight_names_its_blockers_and_nothing_is_started(six: Cluster) -> None:
    planned = six.dwctl("upgrade", "plan", PATCH, "--waive", "backups")
    states = {one["check"]: one["state"] for one in json.loads(planned.out)["checks"]}
    assert (planned.code, list(states)) == (4, list(Check))
    assert [states[name] for name in ("versions", "nodes", "quorum", "installed")] == [*["passed"] * 3, "blocks"]
    assert states["backups"] != "blocks"
    assert six.dwctl("upgrade", "start", PATCH, "--waive", "installed", "--yes").code == 2
    assert six.dwctl("upgrade", "history").good().json["upgrades"] == []
    assert six.dwctl("upgrade", "resume").code == 3


def test_a_new_cluster_has_its_migrations_and_nothing_to_finalise(six: Cluster) -> None:
    found = six.dwctl("upgrade", "migrations", "--dry-run").good().json
    assert {one["state"] for one in found["migrations"]} == {"applied"}
    assert (found["active_version"], found["rehearsal"]["faults"]) == (THIS_SERIES.version, [])
    assert six.status()["upgrade"] == ""


def test_an_auditor_may_look_at_upgrades_but_runs_no_program_on_the_nodes(six: Cluster) -> None:
    token = six.dwctl("token", "create", "upgrades", "--role", "auditor").good().json
    headers = {"Authorization": f"Bearer {token['secret']}", "Content-Type": "application/json"}

    def call(path: str, body: object = None) -> Any:
        url, data = f"http://{six.node('n1')['admin']}/api/v1/{path}", json.dumps(body).encode() if body else None
        with urlopen(Request(url, data, headers), timeout=20) as answer:
            return json.load(answer)

    assert {one["release"] for one in call("upgrade")["nodes"]} == {str(THIS)}
    order = {"arguments": {"target": PATCH}}
    for path, body in (("upgrades:check", order), ("jobs:plan", {"kind": "upgrade.roll", **order})):
        with pytest.raises(HTTPError, match="403") as refused:
            call(path, body)
        refused.value.close()
