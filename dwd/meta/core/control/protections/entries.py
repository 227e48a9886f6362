"""Splits and merges classifications. A classification is a bucket's data labels, retention periods and legal holds.

A label assigns objects to a data class, and retention periods and holds apply to data classes. In a merge, the stronger
protection wins.
"""

import hashlib
from collections.abc import Iterator

from dwd.base.formats.classification import Classification, Hold, Label, Retention, encode_classification, is_downgrade
from dwd.base.units import format_period

LABEL, RETENTION, HOLD = "label:", "retention:", "hold:"


def split_classification(value: Classification) -> dict[str, Classification]:
    """Returns each label, retention and hold separately, under a key that identifies it across changes."""
    labels = [Classification(labels=(item,)) for item in value.labels]
    return {
        **{LABEL + hashlib.sha256(encode_classification(item)).hexdigest()[:32]: item for item in labels},
        **{RETENTION + item.data_class: Classification(retentions=(item,)) for item in value.retentions},
        **{f"{HOLD}{item.data_class}:{item.name}": Classification(holds=(item,)) for item in value.holds},
    }


def merge_classifications(*values: Classification) -> Classification:
    """Returns all labels, all holds, and the longest retention of each class. The order of `values` does not matter."""
    labels = sorted({item for value in values for item in value.labels}, key=_label_order)
    retentions = sorted((item for value in values for item in value.retentions), key=_retention_order)
    holds = sorted((item for value in values for item in value.holds), key=_hold_order, reverse=True)
    return Classification(
        labels=tuple(labels),
        retentions=tuple({item.data_class: item for item in retentions}.values()),
        holds=tuple(sorted({(item.name, item.data_class): item for item in holds}.values(), key=_hold_order)),
    )


def describe_removed(before: Classification, after: Classification) -> Iterator[str]:
    """Describes the protections of `before` that `after` lacks or weakens.

    A label that was replaced by a stricter data class does not count as removed.
    """
    for label in before.labels:
        if is_downgrade(
            frozenset({label.data_class}), after.classify_object(label.prefix, dict([label.tag] if label.tag else []))
        ):
            yield label.description
    for retention in before.retentions:
        if after.retention_seconds(retention.data_class) < retention.seconds:
            yield f"retention of {retention.data_class} for {format_period(retention.seconds)}"
    remaining = {(hold.name, hold.data_class) for hold in after.holds}
    yield from (
        f"hold {hold.name} on {hold.data_class}"
        for hold in before.holds
        if (hold.name, hold.data_class) not in remaining
    )


def _label_order(label: Label) -> tuple[str, tuple[str, ...], str]:
    return label.prefix, label.tag or (), label.data_class


def _retention_order(retention: Retention) -> tuple[str, int, bool]:
    return retention.data_class, retention.seconds, retention.everywhere


def _hold_order(hold: Hold) -> tuple[bool, int, str, str, str, str]:
    return hold.everywhere, hold.placed_unix_ms, hold.name, hold.data_class, hold.placed_by, hold.reason
