"""Describes lifecycle rules for operators."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.objects.core.lifecycle_rules import Filter, Rule, When
from dwd.objects.s3protocol.dates import iso_date


def describe_rule(rule: Rule) -> str:
    """Returns one sentence that says which objects the rule matches and what it does to them."""
    return f"{_which(rule.filter)}: {'; '.join(_actions(rule))}"


def _which(said: Filter) -> str:
    parts = [f"keys under {said.prefix!r}" if said.prefix else "all keys"]
    parts += [f"tag {tag.key}={tag.value}" for tag in said.tags]
    parts += [] if said.larger_than is None else [f"larger than {said.larger_than:,} bytes"]
    parts += [] if said.smaller_than is None else [f"smaller than {said.smaller_than:,} bytes"]
    return ", ".join(parts)


def _actions(rule: Rule) -> Iterator[str]:
    if rule.expires is not None:
        yield f"expire {_when(rule.expires)}"
    if rule.sweeps_markers:
        yield "remove expired delete markers"
    for move in rule.moves:
        yield f"move to {move.storage_class} {_when(move.when)}"
    if rule.noncurrent_days is not None:
        yield f"delete noncurrent versions after {_days(rule.noncurrent_days)}{_kept(rule.noncurrent_kept)}"
    for move in rule.noncurrent_moves:
        kept = _kept(move.kept)
        yield f"move noncurrent versions to {move.storage_class} after {_days(move.when.days or 0)}{kept}"
    if rule.abort_days is not None:
        yield f"abort incomplete uploads after {_days(rule.abort_days)}"


def _when(when: When) -> str:
    return f"after {_days(when.days)}" if when.days is not None else f"on {iso_date(when.unix_ms or 0)[:10]}"


def _days(days: int) -> str:
    return "1 day" if days == 1 else f"{days} days"


def _kept(kept: int) -> str:
    return f", except the newest {kept}" if kept else ""
