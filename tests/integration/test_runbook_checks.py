"""Scheduled dry runs of stored runbooks, on real daemons with nothing prepared."""

import json

import pytest

from dwd.features.runbooks.library import shipped
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
OURS = "name: ours\nsteps:\n- ask: Go on\n- {id: leave, do: region.failover, with: {region: eu, to: ap}}\n"


def test_healthy_store_is_quiet_until_a_named_region_is_removed(tmp_path):
    with federation(tmp_path / "world", "eu,us,ap") as world:
        sources = {f"our-{name}": text.replace("name: ", "name: our-", 1) for name, text in shipped().items()}

        def ask(*words):
            return world.dwctl("eu", *words).good().json

        def check(ours):
            books = {name: {"source": text} for name, text in {**sources, "ours": ours}.items()}
            (file := tmp_path / "cluster.yaml").write_text(json.dumps({"runbooks": books}))
            ask("apply", "-f", str(file), "--yes")

            def read_checks():
                stored = [one for one in ask("runbook", "list")["runbooks"] if one["is_stored"]]
                return all(one["last_check"] for one in stored) and {one["name"]: one["last_check"] for one in stored}

            return until("all are checked", read_checks, seconds=120)

        checks = check(OURS)
        assert {name: one["problems"] for name, one in checks.items()} == {name: [] for name in (*sources, "ours")}
        assert "needs the parameter device" in str(checks["our-array-rebuild"]["unchecked"])
        assert "permissions" not in str(checks)
        assert not ask("runbook", "history")["runs"]
        assert not ask("failover", "history")["failovers"]

        ask("region", "remove", "ap", "--force", "--yes")
        assert check(f"{OURS}# changed, and therefore due\n")["ours"]["problems"] == [
            "leave: region 'ap' no longer exists"
        ]
        assert "WOULD FAIL" in world.dwctl("eu", "runbook", "list", json_out=False).out
        assert "problem: leave: region 'ap'" in world.dwctl("eu", "runbook", "show", "ours", json_out=False).out
        until("the alert fires", lambda: "RunbookBroken" in str(ask("alert", "list")["alerts"]), seconds=120)
