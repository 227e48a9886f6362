"""Describes lifecycle rules for operators."""

from collections.abc import Iterator

from dwd.objects.core.lifecycle_rules import Filter, Rule, When
from dwd.objects.s3protocol.dates import iso_date


def describe_rule(rule: Rule) -> str:
    """Returns one sentence that says which objects the rule matches and what it does to them."""
    return f"{_describe_filter(rule.filter)}: {'; '.join(_describe_actions(rule))}"


def _describe_filter(rule_filter: Filter) -> str:
    parts = [f"keys under {rule_filter.prefix!r}" if rule_filter.prefix else "all keys"]
    parts += [f"tag {tag.key}={tag.value}" for tag in rule_filter.tags]
    parts += [] if rule_filter.larger_than is None else [f"larger than {rule_filter.larger_than:,} bytes"]
    parts += [] if rule_filter.smaller_than is None else [f"smaller than {rule_filter.smaller_than:,} bytes"]
    return ", ".join(parts)


def _describe_actions(rule: Rule) -> Iterator[str]:
    if rule.expires is not None:
        yield f"expire {_describe_time(rule.expires)}"
    if rule.sweeps_markers:
        yield "remove expired delete markers"
    for move in rule.moves:
        yield f"move to {move.storage_class} {_describe_time(move.when)}"
    if rule.noncurrent_days is not None:
        exception = _describe_retained(rule.noncurrent_kept)
        yield f"delete noncurrent versions after {_format_days(rule.noncurrent_days)}{exception}"
    for move in rule.noncurrent_moves:
        exception = _describe_retained(move.kept)
        yield f"move noncurrent versions to {move.storage_class} after {_format_days(move.when.days or 0)}{exception}"
    if rule.abort_days is not None:
        yield f"abort incomplete uploads after {_format_days(rule.abort_days)}"


def _describe_time(when: When) -> str:
    return f"after {_format_days(when.days)}" if when.days is not None else f"on {iso_date(when.unix_ms or 0)[:10]}"


def _format_days(days: int) -> str:
    return "1 day" if days == 1 else f"{days} days"


def _describe_retained(count: int) -> str:
    return f", except the newest {count}" if count else ""
