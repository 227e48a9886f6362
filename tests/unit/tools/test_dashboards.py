"""The dashboards as they are committed. `tests/integration/test_dashboards.py` runs their queries.

Grafana's schema is checked through the types that its SDK has made from it. To check against the JSON Schemas too, set
GRAFANA_SCHEMAS to the folder `jsonschema` of a checkout of grafana/grafana-foundation-sdk.
"""

import json
import os
import re
import shutil
import subprocess
import types
import typing
from enum import Enum
from functools import cache
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models import dashboard, units

from dwd.features.metrics import catalogue
from dwd.runtime.observability.prometheus_names import prometheus_name

DEPLOY = Path(__file__).parents[3] / "deploy"
BOARDS = {path.stem: json.loads(path.read_text()) for path in sorted((DEPLOY / "grafana").glob("*.json"))}
each_board = pytest.mark.parametrize("board", BOARDS.values(), ids=list(BOARDS))
pytestmark = pytest.mark.filterwarnings("ignore:Prefer using dashboardv2")  # only the newest Grafanas read that form
hints_of = cache(typing.get_type_hints)


def panels(board: dict[str, Any]) -> list[dict[str, Any]]:
    return [panel for panel in board["panels"] if panel["type"] != "row"]


def fits(value: Any, kind: Any) -> bool:
    """Whether a value is of a type of the SDK, with all that is inside it."""
    origin, inner = typing.get_origin(kind), typing.get_args(kind)
    if origin in {typing.Union, types.UnionType}:
        return any(fits(value, one) for one in inner)
    if origin is typing.Literal:
        return value in inner
    if origin in {list, dict}:
        return isinstance(value, origin) and all(
            fits(v, inner[-1]) for v in (value if origin is list else value.values())
        )
    if isinstance(kind, type) and issubclass(kind, Enum):
        return value in [one.value for one in kind]
    if not isinstance(value, int | float if kind is float else kind):
        return False
    fields = hints_of(type(value)) if hasattr(value, "to_json") else {}
    return all(fits(getattr(value, name), of) for name, of in fields.items())


def test_all_boards_are_there_with_their_variables() -> None:
    variables = {name: [one["name"] for one in board["templating"]["list"]] for name, board in BOARDS.items()}
    assert list(BOARDS) == ["blocks", "geo", "jobs", "nodes", "overview", "raft", "s3", "security", "slos"]
    assert variables["s3"] == ["datasource", "region", "cluster", "node", "bucket"]
    for name, board in BOARDS.items():
        assert set(re.findall(r"\$\{?([a-z]\w*)", json.dumps(board))) == set(variables[name])


def list_queries() -> list[str]:
    return [target["expr"] for board in BOARDS.values() for panel in panels(board) for target in panel["targets"]]


def test_every_metric_of_the_catalogue_has_a_panel() -> None:
    shown = set(re.findall(r"(dwd_\w+)\{", " ".join(list_queries())))
    metrics = [catalogue.find_metric(json.loads(row)[0]) for row in catalogue.FILE.read_text().splitlines()]
    assert len(metrics) > 200
    missing = [name for name in map(prometheus_name, metrics) if not shown & {name, f"{name}_bucket", f"{name}_count"}]
    assert not missing, "run `make dashboards`"


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")
def test_prometheus_takes_every_query(tmp_path: Path) -> None:
    queries = (re.sub(r"\$__\w+", "5m", query) for query in list_queries())
    rules = [{"record": f"query_{number}", "expr": query} for number, query in enumerate(queries)]
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "panels", "rules": rules}]}))
    subprocess.run(["promtool", "check", "rules", tmp_path / "rules.yml"], check=True)


@each_board
def test_json_is_what_grafanas_types_allow(board: dict[str, Any]) -> None:
    register_default_plugins()
    read = dashboard.Dashboard.from_json(board)
    assert json.loads(JSONEncoder().encode(read)) == board, "a field is unknown or missing"
    assert fits(read, dashboard.Dashboard)
    assert not fits(dashboard.Dashboard.from_json(board | {"graphTooltip": 7}), dashboard.Dashboard)


@each_board
@pytest.mark.skipif("GRAFANA_SCHEMAS" not in os.environ, reason="GRAFANA_SCHEMAS names no folder")
def test_json_passes_grafanas_published_schemas(board: dict[str, Any]) -> None:
    import jsonschema  # noqa: PLC0415

    def check(value: Any, file: str, name: str) -> None:
        schema = json.loads(Path(os.environ["GRAFANA_SCHEMAS"], f"{file}.jsonschema.json").read_text())
        jsonschema.Draft7Validator(schema | {"$ref": f"#/definitions/{name}"}).validate(value)

    check(board, "dashboard", "Dashboard")
    for panel in panels(board):
        check(panel["options"], panel["type"], "Options")
        if "custom" in panel["fieldConfig"]["defaults"]:
            check(panel["fieldConfig"]["defaults"]["custom"], panel["type"], "FieldConfig")
        for target in panel["targets"]:
            check(target, "prometheus", "Dataquery")


@each_board
def test_unit_of_each_panel_is_that_of_its_queries(board: dict[str, Any]) -> None:
    for panel in panels(board):
        for expression in (target["expr"] for target in panel["targets"]):
            per_second = "rate(" in expression and "histogram_quantile" not in expression
            if " / " in expression or (per_second and "_seconds_total" in expression):
                fitting = {units.PercentUnit}
            elif "_bytes" in expression:
                fitting = {units.BytesPerSecondIEC if per_second else units.BytesIEC}
            elif "_seconds" in expression:
                fitting = {units.Seconds}
            else:
                fitting = (
                    {units.RequestsPerSecond, units.OpsPerSecond} if per_second else {units.Short, units.PercentUnit}
                )
            assert panel["fieldConfig"]["defaults"]["unit"] in fitting, panel["title"]


@each_board
def test_legends_tell_all_series_apart(board: dict[str, Any]) -> None:
    for panel in panels(board):
        legends = [target["legendFormat"] for target in panel["targets"]]
        assert (len(set(legends)), bool(panel["description"])) == (len(legends), True), panel["title"]
        for target in panel["targets"]:
            grouped = set(re.findall(r"\w+", " ".join(re.findall(r"by \((.*?)\)", target["expr"])))) - {"le"}
            assert set(re.findall(r"\{\{(\w+)\}\}", target["legendFormat"])) == grouped, panel["title"]


@each_board
def test_panels_fill_the_grid_and_do_not_overlap(board: dict[str, Any]) -> None:
    places = [panel["gridPos"] for panel in board["panels"]]
    for a, b in combinations(places, 2):
        assert any(a[at] + a[size] <= b[at] or b[at] + b[size] <= a[at] for at, size in ("xw", "yh"))
    assert sum(one["w"] * one["h"] for one in places) == 24 * max(one["y"] + one["h"] for one in places)


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")
def test_prometheus_takes_the_sample_configuration() -> None:
    subprocess.run(
        ["promtool", "check", "config", "--syntax-only", DEPLOY / "prometheus" / "prometheus.yml"], check=True
    )
