"""A real Prometheus watches real clusters under load and faults. Every designed panel must find data in it, and so
must every generated panel whose metric was reported. The built-in history must give the answers that Prometheus gives.

The short form has one cluster and no faults, so it demands data only for the metrics that were reported.
"""

import json
import os
import re
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from dwd.features.metrics.local import STEP
from tests.support.daemons.clients import Load, catch_up, client_at
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import Cluster, until
from tests.support.sampling import by_form
from tools.dashboards.showing import prometheus, targets_of

pytestmark = [pytest.mark.campaign, pytest.mark.skipif(not shutil.which("prometheus"), reason="needs Prometheus")]

BOARDS = Path(__file__).parents[2] / "deploy" / "grafana"
SCRAPE_SECONDS = 2
SELECTOR = r"dwd_\w+\{.*?\}"
VARIABLES = {"$__rate_interval": "30s", "$__range": "30m"}
VARIABLES |= dict.fromkeys(("$region", "$cluster", "$node", "$bucket"), ".*")


class Prometheus:
    def __init__(self, url: str) -> None:
        self._url = url
        self._started = time.time()  # noqa: TID251 - Prometheus stamps its samples by this clock

    def now(self, expression: str, at: float | None = None) -> dict[str, float]:
        """Returns the values by node."""
        found = self._get("query", query=expression, **({"time": at} if at else {}))["result"]
        return {series["metric"].get("node", ""): float(series["value"][1]) for series in found}

    def has_data(self, expression: str, *, allow_nan: bool = False) -> bool:
        for name, value in VARIABLES.items():
            expression = expression.replace(name, value)
        if variable := re.fullmatch(r"label_values\((.*), (\w+)\)", expression):
            return bool(self._get(f"label/{variable[2]}/values", **{"match[]": variable[1]}))
        span = {"start": self._started, "end": time.time(), "step": SCRAPE_SECONDS}  # noqa: TID251 - as above
        found = self._get("query_range", query=expression, **span)["result"]
        return any(allow_nan or value != "NaN" for series in found for _, value in series["values"])

    def shows_what_was_reported(self, expression: str) -> bool:
        """A rate needs two samples, and the quantile of an idle histogram is NaN. An invalid query raises."""
        selectors = re.findall(SELECTOR, re.sub(r'\w+=~"\$\w+"(, )?', "", expression))
        was_reported = all(self.has_data(f"count_over_time({one}[20s]) > 1") for one in selectors)
        return self.has_data(expression, allow_nan=True) or not was_reported

    def sees(self, expression: str) -> None:
        until(f"Prometheus sees {expression}", lambda: self.now(expression), seconds=120)

    def _get(self, path: str, **query: Any) -> Any:
        with urlopen(f"{self._url}/api/v1/{path}?{urlencode(query)}", timeout=30) as answer:
            return json.load(answer)["data"]


def expressions() -> Iterator[tuple[str, str]]:
    """Yields every query of the dashboards, and where it stands. A ratio can hide a part that finds nothing, so each
    selector is yielded too.
    """
    for path in sorted(BOARDS.glob("*.json")):
        board = json.loads(path.read_text())
        for variable in board["templating"]["list"]:
            if variable["type"] == "query":
                yield f"{path.stem}: ${variable['name']}", variable["query"]
        for panel in board["panels"]:
            for target in panel.get("targets", ()):
                for expression in (target["expr"], *re.findall(SELECTOR, target["expr"])):
                    yield f"{path.stem}: {panel['title']}", expression


def back_up_and_drill(cluster: Cluster, folder: Path, seen: Prometheus) -> None:
    (vault := folder / "vault").mkdir()
    recipient = cluster.dwctl("backup", "keygen", str(folder / "key")).good().json["recipient"]
    cluster.dwctl("backup", "repo", "add", "vault", str(vault), "--recipient", recipient).good()
    cluster.dwctl("backup", "policy", "set", "all", "--repo", "vault", "--continuous").good()
    cluster.dwctl("backup", "run", "all").good()
    cluster.dwctl("backup", "verify", "vault", "--depth", "content").good()
    cluster.dwctl("scrub", "start", "--yes").good()
    for _ in range(2):
        until("the drill starts", lambda: cluster.dwctl("drill", "run", "corruption", "--yes").good(), seconds=180)
        seen.sees("dwd_drills_ended_total")


def lose_a_disk_and_the_quorum(cluster: Cluster, seen: Prometheus) -> None:
    s3 = client_at(cluster.document["s3"], f"http://{cluster.node('n1')['s3']}")
    with Load(cluster, "photos") as load:
        until("clients write", load.more(30), seconds=120)
        cluster.act("kill", "n3")
        seen.sees("dwd_cluster_member_down == 1")
        until("clients write on", load.more(20), seconds=120)
    load.check()
    cluster.act("kill", "n2")

    def fails() -> bool:
        with suppress(ClientError, BotoCoreError):
            s3.put_object(Bucket="photos", Key="refused", Body=b"x")
        return bool(seen.now("dwd_objects_errors_total")) and bool(
            seen.now('dwd_gateway_requests_total{status=~"5.."}')
        )

    until("requests fail", fails, seconds=120)
    shutil.rmtree(cluster.device("n3"))
    cluster.device("n3").mkdir()
    cluster.start_all(["n2", "n3"])
    until("all is read", lambda: load.check() is None, seconds=120)
    seen.sees("dwd_blocks_repairs_total")
    cluster.wait_healthy(seconds=180)
    with pytest.raises(ClientError):
        client_at(cluster.document["s3"] | {"secret_key": "wrong"}, s3.meta.endpoint_url).list_buckets()


def replicate_and_cut(world: Federation, seen: Prometheus) -> None:
    world.bucket("shared")
    world.s3["eu"].put_object(Bucket="shared", Key="first", Body=(body := os.urandom(50_000)))
    world.arrives("us", "shared", "first", body)
    with world.apart("eu", "us", "--reset"):
        for s3 in world.s3.values():
            s3.put_object(Bucket="shared", Key="both", Body=os.urandom(50_000))
        seen.sees("dwd_geo_lag_operations > 0")
        seen.sees("dwd_geo_send_errors_total")
    seen.sees("dwd_geo_conflicts_total")


def write_and_read(cluster: Cluster) -> None:
    with Load(cluster, "photos") as load:
        until("clients write", load.more(30), seconds=120)
    load.check()


def check_panels(seen: Prometheus, *, had_faults: bool) -> None:
    queries = list(dict.fromkeys(expressions()))
    assert [(where, one) for where, one in queries if not seen.shows_what_was_reported(one)] == []
    empty = [(where, one) for where, one in queries if not seen.has_data(one)]
    assert len(queries) - len(empty) > 100
    if had_faults:  # a generated panel has the name of its metric as its title
        assert [(where, one) for where, one in empty if ": dwd." not in where] == []


def compare(cluster: Cluster, seen: Prometheus) -> None:
    """Both sample at other moments, so the burst that they are asked about has quiet before and after it."""
    clients = [client_at(cluster.document["s3"], url) for url in cluster.document["s3"]["endpoints"]]
    burst = ("--where", "operation=HeadBucket")
    for s3 in clients:
        s3.head_bucket(Bucket="photos")  # Prometheus does not count a series' first increment

    def ours(metric: str, *words: str) -> tuple[dict[str, float], str, float]:
        found = cluster.dwctl("metrics", "query", metric, *words).good().json
        (result,) = found["results"]
        values = {one["labels"].get("node", ""): one["points"][0]["value"] for one in result["series"]}
        return values, result["promql"].replace("{", '{cluster="own", '), int(found["end_unix_ms"]) / 1000

    def rests() -> bool:
        values = ours("gateway.requests", "--by", "node", "--window", "20s", *burst)[0]
        return len(values) == 3 and not any(values.values())

    write_and_read(cluster)
    until("the first requests are past", rests)
    began = time.time()  # noqa: TID251 - as above
    for number in range(90):
        clients[number % 5 % 3].head_bucket(Bucket="photos")
    until("the burst is recorded", lambda: not rests())
    until("the burst is past", rests)

    def agree(tolerance: float, *words: str) -> dict[str, float]:
        """The history's windows end with its last slot. One that ends as a slot does may be asked for again."""

        def look() -> dict[str, float]:
            seconds = (int(time.time()) // STEP - int(began) // STEP + 1) * STEP  # noqa: TID251 - as above
            values, expression, at = ours(*words, "--window", f"{seconds}s")
            at = at // STEP * STEP
            if "p90" in words:  # Prometheus extrapolates a bucket less if it starts at zero, which shifts the rank
                ranks = (f"({0.9 - tolerance},", f"({0.9 + tolerance},")
                low, high = (seen.now(expression.replace("(0.9,", rank), at)[""] for rank in ranks)
                assert low < values[""] < high, expression
            else:
                assert values == pytest.approx(seen.now(expression, at), rel=tolerance), expression
            return values

        return until("both give the same answer", look, seconds=30)

    # Prometheus extrapolates counts to the edges of the window.
    assert agree(0.2, "gateway.requests", "--read", "increase", "--by", "node", *burst) == {
        "n1": 36,
        "n2": 36,
        "n3": 18,
    }
    agree(0.2, "gateway.requests", "--by", "node", *burst)
    agree(0.04, "gateway.request.duration", "--read", "p90", *burst)
    agree(1e-3, "gateway.request.duration", "--read", "mean", "--by", "node", *burst)
    agree(1e-9, "devices.capacity", "--where", "node=~n.", "--combine", "mean")


def test_every_panel_finds_data_and_the_history_agrees(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster(3, profile="rs-2-1")
    has_faults = by_form(short=False, long=True)
    with federation(tmp_path / "world") if has_faults else nullcontext() as world:
        contexts = [one.env["DWCTL_CLUSTER"] for one in (cluster, *(world.clusters.values() if has_faults else ()))]
        targets = [target for context in contexts for target in targets_of(context)]
        with prometheus(tmp_path, targets, seconds=SCRAPE_SECONDS) as url:
            seen = Prometheus(url)
            seen.sees(f"sum(up) == {len(targets)}")
            client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"]).create_bucket(Bucket="photos")
            catch_up(cluster)
            if has_faults:
                replicate_and_cut(world, seen)
                lose_a_disk_and_the_quorum(cluster, seen)
                back_up_and_drill(cluster, tmp_path, seen)
            compare(cluster, seen)
            check_panels(seen, had_faults=has_faults)
