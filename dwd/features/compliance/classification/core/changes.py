"""Computes and validates changes to a bucket's classification."""

import re
from collections.abc import Collection, Iterable
from dataclasses import replace

from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.formats.classification import REGULATED, Classification, DataClass, Hold, Label, Retention, is_downgrade
from dwd.base.frozen import frozen
from dwd.base.remarks import sanitize_remark
from dwd.base.units import DAY_SECONDS, format_period
from dwd.meta.core.control.protections.entries import merge_classifications
from dwd.objects.core.names import KEY

LABELS_MAX = 100
HOLDS_MAX = 100
RETENTION_YEARS_MAX = 100
TAG_CHARACTERS_MAX = 256


@frozen
class Selector:
    """Selects the objects that a label applies to, by key prefix and optional tag. Raises InvalidArgument."""

    prefix: str = ""
    tag: tuple[str, str] | None = None

    def __post_init__(self) -> None:
        if self.prefix:
            KEY.check(self.prefix)
        if self.tag and not (self.tag[0] and max(map(len, self.tag)) <= TAG_CHARACTERS_MAX):
            message = f"a tag requires a name, and its name and value must have at most {TAG_CHARACTERS_MAX} characters"
            raise InvalidArgument("classification.tag", message, hint="use the form --tag kind=chart")
        if any(mask_card_numbers(text) != text for text in (self.prefix, *(self.tag or ()))):
            message = "labels are not secret and must not contain a card number"
            raise InvalidArgument("classification.label", message, hint="choose a shorter prefix")

    def selects(self, label: Label) -> bool:
        return (label.prefix, label.tag) == (self.prefix, self.tag)


def apply_label(old: Classification, at: Selector, data_class: DataClass | None, *, lower: bool) -> Classification:
    """Replaces the data classes of the objects that `at` selects with `data_class`, or removes them if it is None.

    Assigning PHI or PCI keeps an existing PHI or PCI label, unless `lower` is set. Raises InvalidArgument
    classification.too_many, and SafetyRefused classification.lowering or classification.held.
    """
    adds = data_class in REGULATED and not lower
    stay = tuple(label for label in old.labels if not at.selects(label) or (adds and label.data_class in REGULATED))
    given = () if data_class is None else (Label(data_class=data_class, prefix=at.prefix, tag=at.tag),)
    labels = tuple(sorted({*stay, *given}, key=lambda label: (label.prefix, label.tag or (), label.data_class)))
    if len(labels) > max(LABELS_MAX, len(old.labels)):  # a merge of regions may have left more
        message = f"a bucket can have at most {LABELS_MAX} labels"
        raise InvalidArgument("classification.too_many", message, hint="classify by tag, or by a shorter prefix")
    new, tags = replace(old, labels=labels), dict([at.tag] if at.tag else [])
    before, after = old.classify_object(at.prefix, tags), new.classify_object(at.prefix, tags)
    if hold := old.find_hold(before - after):
        raise SafetyRefused(
            "classification.held",
            f"these objects would lose the class {hold.data_class}, which is under legal hold {hold.name}",
            hint=f"run `dwctl compliance hold release {hold.name}` first",
        )
    if not lower and (is_downgrade(before, after) or old.retention_end_ms(before, 0) > old.retention_end_ms(after, 0)):
        raise SafetyRefused(
            "classification.lowering",
            f"these objects would lose the class {' and '.join(sorted(before - after))} and its protections",
            hint="as an admin, pass --lower and --reason",
        )
    present = new.possible_classes()
    return replace(new, retentions=tuple(rule for rule in old.retentions if rule.data_class in present))


def inherit_cluster_rules(old: Classification, new: Classification, others: Iterable[Classification]) -> Classification:
    """Applies the cluster-wide retentions and holds in `others` to the classes that the bucket has gained."""
    gained = new.possible_classes() - old.possible_classes()
    for source in others:
        for retention in source.retentions:
            if retention.everywhere and retention.data_class in gained:
                new = (
                    with_retention(new, retention)
                    if retention.seconds > new.retention_seconds(retention.data_class)
                    else new
                )
        for hold in source.holds:
            new = with_hold(new, hold) if hold.everywhere and hold.data_class in gained else new
    return new


def with_retention(old: Classification, retention: Retention) -> Classification:
    """Sets a class's retention, or removes it if it is 0 seconds."""
    others = tuple(rule for rule in old.retentions if rule.data_class is not retention.data_class)
    return replace(old, retentions=(*others, retention) if retention.seconds else others)


def shortens_retention(old: Classification, retention: Retention) -> bool:
    return retention.seconds < old.retention_seconds(retention.data_class)


def with_hold(old: Classification, hold: Hold) -> Classification:
    """Adds a hold, unless one of that name and class exists. Raises InvalidArgument beyond HOLDS_MAX."""
    if any((placed.name, placed.data_class) == (hold.name, hold.data_class) for placed in old.holds):
        return old
    if len(old.holds) >= HOLDS_MAX:
        raise InvalidArgument(
            "classification.too_many", f"a bucket can have at most {HOLDS_MAX} legal holds", hint="release a hold first"
        )
    return replace(old, holds=(*old.holds, hold))


def without_hold(old: Classification, name: str) -> Classification:
    return replace(old, holds=tuple(hold for hold in old.holds if hold.name != name))


def merge_cluster_rules(cluster: Classification, buckets: Collection[Classification]) -> Classification:
    """Returns the cluster's rules, plus any cluster-wide rules that are stored only in buckets.

    The cluster has its own record of these rules only from cluster version 19 on.
    """
    retentions = (
        rule for bucket in buckets for rule in bucket.retentions if not cluster.retention_seconds(rule.data_class)
    )
    known = {(rule.name, rule.data_class) for rule in cluster.holds}
    holds = (rule for bucket in buckets for rule in bucket.holds if (rule.name, rule.data_class) not in known)
    adopted = Classification(
        retentions=tuple(rule for rule in retentions if rule.everywhere),
        holds=tuple(rule for rule in holds if rule.everywhere),
    )
    return merge_classifications(cluster, adopted)


def check_reason(reason: str) -> str:
    """Validates a reason and returns its stored form. Raises InvalidArgument classification.reason."""
    return sanitize_remark(reason, "classification.reason", required=True).strip()


def check_hold_name(name: str) -> str:
    """Returns the name if it is valid for a legal hold. Raises InvalidArgument classification.hold_name."""
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}", name):
        message = "a hold name must have 1 to 64 letters, digits, dots, hyphens and underscores"
        raise InvalidArgument("classification.hold_name", message, hint="use the case name, such as case-2031")
    return name


def check_retention(seconds: int) -> int:
    """Returns the period unless it is too long. Raises InvalidArgument classification.retention."""
    if seconds > RETENTION_YEARS_MAX * 366 * DAY_SECONDS:
        message = f"the retention period must be at most {RETENTION_YEARS_MAX} years"
        raise InvalidArgument("classification.retention", message, hint="use a legal hold to keep data indefinitely")
    return seconds


def describe_additions(old: Classification, new: Classification) -> str:
    """Describes the labels, retentions and holds that `new` adds to `old`."""
    added = [rule.description for rule in new.labels if rule not in old.labels]
    added += [
        f"retention of {rule.data_class} for {format_period(rule.seconds)}"
        for rule in new.retentions
        if rule not in old.retentions
    ]
    added += [f"hold {rule.name} on {rule.data_class}" for rule in new.holds if rule not in old.holds]
    return ", ".join(added)
