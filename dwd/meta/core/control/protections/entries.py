"""Takes classifications apart into their labels, retentions and holds, and unites them so that protection wins."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

from dwd.base.formats.classification import Classification, Hold, Label, Retention, encode_classification, lowers
from dwd.base.units import format_period

LABEL, RETENTION, HOLD = "label:", "retention:", "hold:"


def entries(value: Classification) -> dict[str, Classification]:
    """Returns each label, retention and hold by itself. Entries of one name are values of the same thing."""
    labels = [Classification(labels=(one,)) for one in value.labels]
    return {
        **{LABEL + hashlib.sha256(encode_classification(one)).hexdigest()[:32]: one for one in labels},
        **{RETENTION + one.data_class: Classification(retentions=(one,)) for one in value.retentions},
        **{f"{HOLD}{one.data_class}:{one.name}": Classification(holds=(one,)) for one in value.holds},
    }


def united(*values: Classification) -> Classification:
    """Returns all labels, all holds, and the longest retention of each class. The order of `values` does not matter."""
    labels = sorted({one for value in values for one in value.labels}, key=_label_order)
    retentions = sorted((one for value in values for one in value.retentions), key=_retention_order)
    holds = sorted((one for value in values for one in value.holds), key=_hold_order, reverse=True)
    return Classification(
        labels=tuple(labels),
        retentions=tuple({one.data_class: one for one in retentions}.values()),
        holds=tuple(sorted({(one.name, one.data_class): one for one in holds}.values(), key=_hold_order)),
    )


def ended(before: Classification, after: Classification) -> Iterator[str]:
    """Names the protections that `after` lacks. A label that was raised has not ended."""
    for label in before.labels:
        if lowers(frozenset({label.data_class}), after.of(label.prefix, dict([label.tag] if label.tag else []))):
            yield label.words
    for retention in before.retentions:
        if after.seconds_of(retention.data_class) < retention.seconds:
            yield f"retention of {retention.data_class} for {format_period(retention.seconds)}"
    held = {(one.name, one.data_class) for one in after.holds}
    yield from (
        f"hold {one.name} on {one.data_class}" for one in before.holds if (one.name, one.data_class) not in held
    )


def _label_order(one: Label) -> tuple[str, tuple[str, ...], str]:
    return one.prefix, one.tag or (), one.data_class


def _retention_order(one: Retention) -> tuple[str, int, bool]:
    return one.data_class, one.seconds, one.everywhere


def _hold_order(one: Hold) -> tuple[bool, int, str, str, str, str]:
    return one.everywhere, one.placed_unix_ms, one.name, one.data_class, one.placed_by, one.reason
