"""Every metric in the sources is declared once and completely, and is fed with the labels that it declares."""

import ast
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from importlib import import_module

import pytest

from dwd.runtime.observability.metrics import Cumulative, Gauge, Instrument
from dwd.runtime.observability.prometheus_names import UNIT_WORDS, family_name
from tools.metrics import ROOT, declared

TAKEN_LABELS = {"instance", "job", "cluster", "node", "le", "overflow", "gateway_worker"}
"""Prometheus, history or the export adds these."""


@cache
def modules() -> dict[str, ast.Module]:
    """Returns the modules that may declare or feed a metric, by name."""
    texts = {path: path.read_text() for path in (ROOT / "dwd").rglob("*.py") if "pb" not in path.parts}
    return {
        ".".join(path.relative_to(ROOT).with_suffix("").parts): ast.parse(text)
        for path, text in texts.items()
        if re.search(r'(counter|gauge|histogram)\(\s*"dwd|([A-Z]|\b_[a-z_]+)\.(add|record|include_totals)\b', text)
    }


def calls(tree: ast.AST) -> Iterator[ast.Call]:
    return (node for node in ast.walk(tree) if isinstance(node, ast.Call))


@cache
def names_in_sources() -> Counter[str]:
    return Counter(
        str(call.args[0].value)
        for tree in modules().values()
        for call in calls(tree)
        if getattr(call.func, "attr", getattr(call.func, "id", "")) in {"counter", "gauge", "histogram"}
        and call.args
        and isinstance(call.args[0], ast.Constant)
    )


@cache
def ours() -> list[Instrument]:
    """Leaves out what other tests have declared in this process."""
    return [one for one in declared() if one.name in names_in_sources()]


@pytest.mark.slow
def test_each_metric_is_declared_once_and_as_soon_as_its_module_is_imported() -> None:
    assert [name for name, times in names_in_sources().items() if times > 1] == []
    assert {one.name for one in ours()} == set(names_in_sources())
    assert len({family_name(one.name, one.unit) for one in ours()}) == len(ours()) > 150


@pytest.mark.slow
def test_fresh_process_lists_and_queries_every_metric_when_their_modules_are_not_loaded() -> None:
    """Otherwise `dwctl metrics` would deny a metric until something has loaded its module."""
    code = """
import sys
from dwd.features.metrics.api.queries import _parse_and_check_query, list_metrics, pb, to_promql
for one in list_metrics(pb.ListMetricsRequest()).metrics:
    assert one.prometheus_name in to_promql(_parse_and_check_query(pb.MetricQuery(metric=one.prometheus_name)))
    print(one.name)
assert "dwd.features.sql" not in sys.modules
"""
    known = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert set(names_in_sources()) - set(known) == set()


@pytest.mark.slow
def test_each_declaration_has_a_meaning_a_unit_and_somebody_who_needs_it() -> None:
    faults = {
        one.name: lacking
        for one in ours()
        for lacking, holds in {
            "a name like dwd.area.thing": re.fullmatch(r"dwd(\.\w+){2,}", one.name),
            "a meaning without a full stop": re.fullmatch(r"[A-Z0-9].{6,}[^.]", one.description),
            "a known unit": one.unit in UNIT_WORDS or re.fullmatch(r"1|\{[a-z_]+\}", one.unit),
            "somebody who needs it": one.declared.needed_by,
            "labels of its own": not TAKEN_LABELS & set(one.labels),
            "a name that is not a histogram's": not isinstance(one, Gauge)
            or not re.search(r"_(count|sum|total|bucket)$", family_name(one.name, one.unit)),
        }.items()
        if not holds
    }
    assert faults == {}


@pytest.mark.slow
def test_each_counter_and_histogram_is_fed_and_only_with_its_declared_labels() -> None:
    """The labels of gauges are held against their declarations on real daemons: tests/integration/test_metrics.py."""
    unfed = {one.name for one in ours() if isinstance(one, Cumulative)}
    wrong = []
    for module, tree in modules().items():
        keywords = {call.func: {one.arg for one in call.keywords} for call in calls(tree)}
        for use in ast.walk(tree):
            if isinstance(use, ast.Attribute) and use.attr in {"add", "record", "include_totals"}:
                fed = meant(module, use.value)
                if isinstance(fed, Cumulative):
                    unfed.discard(fed.name)
                    if use.attr != "include_totals" and keywords.get(use, set()) != set(fed.labels):
                        wrong.append(f"{module}:{use.lineno} feeds {fed.name}, which has {fed.labels}")
    assert wrong == []
    assert unfed == set()


def meant(module: str, expression: ast.expr) -> object:
    """Returns what a name like `_SENT` or `telemetry.ERRORS` stands for in that module."""
    match expression:
        case ast.Name(id=name):
            return getattr(import_module(module), name, None)
        case ast.Attribute(value=owner, attr=name):
            return getattr(meant(module, owner), name, None)
        case _:
            return None
