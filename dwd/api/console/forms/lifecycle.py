"""The form for one lifecycle rule. It has a field for every filter and action."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from dwd.api.console.forms.fields import (
    DocumentForm,
    Field,
    Fieldset,
    Row,
    Rows,
    format_count,
    make_form_error,
    parse_count,
)
from dwd.api.s3.core.lifecycle import lifecycle_document, read_lifecycle
from dwd.base.escaping import escape_invisible
from dwd.base.numbers import parse_number
from dwd.base.quantities import format_exact_bytes, parse_bytes
from dwd.base.units import counted, format_bytes
from dwd.base.work import Work
from dwd.objects.core.lifecycle_actions import CHEAPER
from dwd.objects.core.lifecycle_rules import Filter, Move, Rule, Rules, Tag, When
from dwd.objects.s3protocol.dates import iso_date, parse_iso_date

_WHEN = Field(label="After days, or on YYYY-MM-DD", placeholder="never")
_CLASS = Field(label="Storage class", options=("", *CHEAPER))
_AGE = Field(label="Days after being replaced", placeholder="never")
_KEPT = Field(label="Newest versions to exempt", placeholder="none")
_FIELDSETS = (
    Fieldset(
        name="rule",
        title="Rule",
        fields=(Field(label="Name", placeholder="generated"), Field(label="Status", options=("enabled", "disabled"))),
    ),
    Fieldset(
        name="filter",
        title="Apply to",
        fields=(
            Field(label="Key prefix", placeholder="all objects"),
            Field(label="Larger than, such as 1MiB", placeholder="any size"),
            Field(label="Smaller than", placeholder="any size"),
        ),
    ),
    Fieldset(
        name="tags",
        title="Only with these tags",
        fields=(Field(label="Key"), Field(label="Value")),
        add_label="Add tag",
    ),
    Fieldset(name="expires", title="Expire objects", fields=(_WHEN,)),
    Fieldset(name="moves", title="Move objects", fields=(_WHEN, _CLASS), add_label="Add transition"),
    Fieldset(name="noncurrent", title="Delete earlier versions", fields=(_AGE, _KEPT)),
    Fieldset(
        name="noncurrent_moves", title="Move earlier versions", fields=(_AGE, _KEPT, _CLASS), add_label="Add transition"
    ),
    Fieldset(
        name="cleanup",
        title="Clean up",
        fields=(
            Field(label="Abort incomplete uploads after days", placeholder="never"),
            Field(label="Remove expired delete markers", is_checkbox=True),
        ),
    ),
)


def _encode_rules(rules: Sequence[Rule]) -> Work[bytes]:
    """Encodes the rules as XML. S3's legacy prefix syntax is kept only if no rule needs a filter."""
    if any(not rule.old_form or rule.filter.tests_tags_or_size for rule in rules):
        rules = [replace(rule, old_form=False) for rule in rules]
    return lifecycle_document(Rules(rules=tuple(rules)))


def _convert_to_rows(rule: Rule) -> Rows:
    scope = rule.filter
    return {
        "rule": [(rule.id, "enabled" if rule.enabled else "disabled")],
        "filter": [(scope.prefix or "", _format_size(scope.larger_than), _format_size(scope.smaller_than))],
        "tags": [(tag.key, tag.value) for tag in scope.tags],
        "expires": [(_format_when(rule.expires) if rule.expires else "",)],
        "moves": [(_format_when(move.when), move.storage_class) for move in rule.moves],
        "noncurrent": [(format_count(rule.noncurrent_days), str(rule.noncurrent_kept or ""))],
        "noncurrent_moves": [
            (_format_when(move.when), str(move.kept or ""), move.storage_class) for move in rule.noncurrent_moves
        ],
        "cleanup": [(format_count(rule.abort_days), "on" if rule.sweeps_markers else "")],
    }


def _build_rule(rows: Rows, original: Rule | None) -> Rule:
    original = original or Rule(id="")
    (name, status), (prefix, larger, smaller), (expires,) = rows["rule"][0], rows["filter"][0], rows["expires"][0]
    (noncurrent_days, kept), (abort_days, sweeps) = rows["noncurrent"][0], rows["cleanup"][0]
    rule = replace(
        original,
        id=name,
        enabled=status != "disabled",
        filter=Filter(
            prefix=None if not prefix and original.filter.prefix is None else prefix,
            tags=tuple(Tag(key=key, value=value) for key, value in rows["tags"]),
            larger_than=_parse_size(larger),
            smaller_than=_parse_size(smaller),
        ),
        expires=_parse_when(expires) if expires.strip() else None,
        sweeps_markers=bool(sweeps) if sweeps or original.sweeps_markers is False else None,
        moves=tuple(Move(when=_parse_when(when), storage_class=target) for when, target in rows["moves"]),
        noncurrent_days=parse_count(noncurrent_days, "the days for earlier versions", least=1),
        noncurrent_kept=parse_count(kept, "the number of exempt versions") or 0,
        noncurrent_moves=tuple(_build_noncurrent_transition(*row) for row in rows["noncurrent_moves"]),
        abort_days=parse_count(abort_days, "the days for incomplete uploads", least=1),
    )
    if rule.expires and rule.sweeps_markers:
        raise make_form_error("one rule cannot both expire objects and remove delete markers", "use two rules")
    if rule.noncurrent_kept and rule.noncurrent_days is None:
        raise make_form_error(
            "the rule exempts earlier versions but deletes none", "enter the days after being replaced"
        )
    return rule


def _build_noncurrent_transition(days: str, kept: str, storage_class: str) -> Move:
    if not days.strip():
        raise make_form_error("a transition of earlier versions has no time", "enter the days after being replaced")
    when = When(days=parse_count(days, "the days for earlier versions"))
    return Move(when=when, storage_class=storage_class, kept=parse_count(kept, "the number of exempt versions") or 0)


def _format_size(size: int | None) -> str:
    return "" if size is None else format_exact_bytes(size)


def _parse_size(text: str) -> int | None:
    size = parse_number(text)
    return parse_bytes(text) if size is None and text.strip() else size


def _parse_when(text: str) -> When:
    if (days := parse_number(text.strip())) is not None:
        return When(days=days)
    if (unix_ms := parse_iso_date(f"{text.strip()}T00:00:00Z")) is None:
        raise make_form_error(f"{text[:40]!r} is neither a number of days nor a date", "write it like 30 or 2030-12-31")
    return When(unix_ms=unix_ms)


def _format_when(when: When) -> str:
    return iso_date(when.unix_ms or 0).partition("T")[0] if when.days is None else str(when.days)


def _summarize_rule(rule: Rule) -> Row:
    scope, actions = "\n".join(_describe_filter(rule.filter)), "\n".join(_describe_actions(rule))
    return rule.id if rule.enabled else f"{rule.id} (disabled)", scope or "all objects", actions or "none"


def _describe_filter(scope: Filter) -> Iterator[str]:
    if scope.prefix:
        yield f"prefix {scope.prefix!r}"
    yield from (escape_invisible(f"tag {tag.key}={tag.value}") for tag in scope.tags)
    if scope.larger_than is not None:
        yield f"larger than {format_bytes(scope.larger_than)}"
    if scope.smaller_than is not None:
        yield f"smaller than {format_bytes(scope.smaller_than)}"


def _describe_actions(rule: Rule) -> Iterator[str]:
    yield from (f"move to {move.storage_class} {_describe_when(move.when)}" for move in rule.moves)
    if rule.expires:
        yield f"expire {_describe_when(rule.expires)}"
    for move in rule.noncurrent_moves:
        yield f"move earlier versions to {move.storage_class} {_describe_when(move.when, move.kept)}"
    if rule.noncurrent_days:
        yield f"delete earlier versions {_describe_when(When(days=rule.noncurrent_days), rule.noncurrent_kept)}"
    if rule.abort_days:
        yield f"abort incomplete uploads after {counted(rule.abort_days, 'day')}"
    if rule.sweeps_markers:
        yield "remove expired delete markers"


def _describe_when(when: When, kept: int = 0) -> str:
    time = f"on {_format_when(when)}" if when.days is None else f"after {counted(when.days, 'day')}"
    return f"{time}, except the newest {kept}" if kept else time


FORM: DocumentForm[Rule] = DocumentForm(
    title="Lifecycle rules",
    noun="lifecycle rule",
    columns=("Name", "Applies to", "Effect"),
    fieldsets=_FIELDSETS,
    read=read_lifecycle,
    write=_encode_rules,
    summarize=_summarize_rule,
    fill=_convert_to_rows,
    build=_build_rule,
    question="Lifecycle rules can permanently delete objects, including those that already exist. Continue?",
)
