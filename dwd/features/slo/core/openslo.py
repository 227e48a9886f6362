"""Reads service level objectives from OpenSLO documents.

The module reads only known paths in the YAML parser's node tree, and never lets the parser construct objects. YAML tags
and aliases therefore can do no harm.

Source: OpenSLO v1, the `SLO` object with an inline indicator.
"""

import math
import re
from collections.abc import Collection, Iterable
from typing import Any, NoReturn

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.slo.objectives import APPLIED_MAX, Indicator, Objective, RequestClass, Unit
from dwd.base.units import DAY_SECONDS, KIB

SOURCE_BYTES_MAX = 64 * KIB
TARGET_MIN, TARGET_MAX = 0.5, 0.999_999_9
BOUND_SECONDS_MIN, BOUND_SECONDS_MAX = 0.001, 30 * DAY_SECONDS
_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
_BUCKET = re.compile(r"[a-z0-9.-]{3,63}")
_SPEC_KEYS = ("description", "service", "indicator", "timeWindow", "budgetingMethod", "objectives")


def read_objectives(source: str) -> tuple[Objective, ...]:
    """Parses OpenSLO YAML. It is slow, so call it off the event loop.

    Raises InvalidArgument slo.invalid, with the field `line`.
    """
    import yaml  # noqa: PLC0415 - a node to which nothing is applied never loads it

    if len(source.encode()) > SOURCE_BYTES_MAX:
        raise _build_error(1, f"an objectives file must be at most {SOURCE_BYTES_MAX} bytes")
    try:
        documents = [_Part(node, "the document") for node in yaml.compose_all(source, yaml.SafeLoader)]
    except yaml.MarkedYAMLError as error:
        raise _build_error(
            error.problem_mark.line + 1 if error.problem_mark else 1, f"invalid YAML: {error.problem}"
        ) from None
    except yaml.YAMLError, ValueError, OverflowError, RecursionError:
        raise _build_error(1, "invalid YAML: nested too deeply, or contains non-text characters") from None
    objectives: dict[str, Objective] = {}
    for document in documents:
        if document.node.value == "":
            continue
        document.require("apiVersion").require_one_of(["openslo/v1"])
        if document.require("kind").require_one_of(["SLO", "Service"]) == "SLO":
            objective = _parse_objective(document)
            if objective.name in objectives:
                document.refuse(f"repeats the name {objective.name}")
            if len(objectives) == APPLIED_MAX:
                document.refuse(f"exceeds the limit of {APPLIED_MAX} objectives")
            objectives[objective.name] = objective
    return tuple(objectives.values())


@frozen(kw_only=False)
class _Part:
    """A YAML node, with the key under which it appears."""

    node: Any
    key: str

    def refuse(self, why: str) -> NoReturn:
        raise _build_error(self.node.start_mark.line + 1, f"{self.key} {why}")

    def fields(self, known: Collection[str] = ()) -> dict[str, _Part]:
        """Returns a mapping's entries. If `known` is given, other keys are rejected, so that typos are noticed."""
        if self.node.id != "mapping":
            self.refuse("must be a mapping")
        entries: dict[str, _Part] = {}
        for name, value in self.node.value:
            key = _Part(name, "a key").text()
            if key in entries:
                _Part(name, self.key).refuse(f"has a duplicate key {key[:40]!r}")
            if known and key not in known:
                _Part(name, self.key).refuse(f"has an unknown key {key[:40]!r}; valid keys are {', '.join(known)}")
            entries[key] = _Part(value, key)
        return entries

    def require(self, key: str) -> _Part:
        return self.fields().get(key) or self.refuse(f"is missing {key}")

    def require_single_item(self) -> _Part:
        if self.node.id != "sequence" or len(self.node.value) != 1:
            self.refuse("must be a list with exactly one element")
        return _Part(self.node.value[0], self.key)

    def text(self) -> str:
        return str(self.node.value) if self.node.id == "scalar" else self.refuse("must be a scalar")

    def require_one_of(self, words: Iterable[str]) -> str:
        allowed = list(words)
        return self.text() if self.text() in allowed else self.refuse(f"must be {' or '.join(allowed)}")

    def require_match(self, pattern: re.Pattern[str], what: str) -> str:
        return self.text() if pattern.fullmatch(self.text()) else self.refuse(f"must be {what}")

    def number(self, least: float, most: float) -> float:
        try:
            number = float(self.text())
        except ValueError:
            number = math.nan
        return number if least <= number <= most else self.refuse(f"must be a number from {least:.8g} to {most:.8g}")


def _parse_objective(document: _Part) -> Objective:
    spec = document.require("spec")
    _check_window_and_method(spec)
    metric = spec.require("indicator").require("spec")
    bounded = "thresholdMetric" in metric.fields(("description", "thresholdMetric", "ratioMetric"))
    source = (metric.require("thresholdMetric") if bounded else metric.require("ratioMetric").require("raw")).require(
        "metricSource"
    )
    source.require("type").require_one_of(["dwd"])
    measured = source.require("spec")
    indicator = Indicator(measured.require("indicator").require_one_of(Indicator))
    timed = indicator in {Indicator.LATENCY, Indicator.REPLICATION_LAG}
    if indicator.unit is not Unit.DRILLS and bounded != timed:
        metric.refuse(f"of {indicator} must be a {'thresholdMetric' if timed else 'ratioMetric'}")
    keys = [
        "indicator",
        *["bucket"] * (indicator.unit is not Unit.DRILLS),
        *["class"] * (indicator is Indicator.LATENCY),
    ]
    bucket = measured.fields(keys).get("bucket")
    target, bound = _parse_target(spec.require("objectives").require_single_item(), bounded=bounded)
    return Objective(
        name=document.require("metadata")
        .require("name")
        .require_match(_NAME, "up to 63 lowercase letters, digits and dashes"),
        indicator=indicator,
        target=target,
        bucket=bucket.require_match(_BUCKET, "a valid bucket name") if bucket else "",
        request_class=RequestClass(measured.require("class").require_one_of(RequestClass)) if "class" in keys else None,
        bound_seconds=bound,
    )


def _check_window_and_method(spec: _Part) -> None:
    """Rejects any time window but a rolling 30 days, and any budgeting method but occurrences.

    Every objective is tracked over 30 days and by calendar month.
    """
    given = spec.fields(_SPEC_KEYS)
    if "budgetingMethod" in given:
        given["budgetingMethod"].require_one_of(["Occurrences"])
    if "timeWindow" in given:
        window = given["timeWindow"].require_single_item()
        window.fields(("duration", "isRolling"))
        window.require("duration").require_one_of(["30d"])
        window.require("isRolling").require_one_of(["true"])


def _parse_target(aim: _Part, *, bounded: bool) -> tuple[float, float]:
    """Returns the target as a fraction of good events, and the threshold in seconds, or 0 if there is none."""
    given = aim.fields(["displayName", "target", "targetPercent", *["op", "value"] * bounded])
    if ("target" in given) == ("targetPercent" in given):
        aim.refuse("must have exactly one of target and targetPercent")
    if "target" in given:
        target = given["target"].number(TARGET_MIN, TARGET_MAX)
    else:
        target = round(given["targetPercent"].number(TARGET_MIN * 100, TARGET_MAX * 100) / 100, 12)
    if not bounded:
        return target, 0.0
    aim.require("op").require_one_of(["lte"])
    return target, aim.require("value").number(BOUND_SECONDS_MIN, BOUND_SECONDS_MAX)


def _build_error(line: int, message: str) -> InvalidArgument:
    return InvalidArgument(
        "slo.invalid", f"line {line}: {message}", hint="see deploy/slo.yaml for an example", line=line
    )
