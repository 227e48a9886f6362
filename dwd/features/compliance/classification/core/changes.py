"""Works out what a bucket's classification becomes, and refuses what must not be."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import replace

from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.formats.classification import REGULATED, Classification, DataClass, Hold, Label, Retention, lowers
from dwd.base.frozen import frozen
from dwd.base.remarks import kept_remark
from dwd.base.units import DAY_SECONDS, format_period
from dwd.meta.core.control.protections.entries import united
from dwd.objects.core.names import KEY

LABELS_MAX = 100
HOLDS_MAX = 100
RETENTION_YEARS_MAX = 100
TAG_CHARACTERS_MAX = 256


@frozen
class Selector:
    """The objects that a label is for. Raises InvalidArgument."""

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


def labelled(old: Classification, at: Selector, data_class: DataClass | None, *, lower: bool) -> Classification:
    """Returns the classification with that class in the place of those that the selector had; None takes them away.

    PHI and PCI add to each other unless `lower` is said. Raises InvalidArgument classification.too_many; SafetyRefused
    classification.lowering, classification.held.
    """
    adds = data_class in REGULATED and not lower
    stay = tuple(one for one in old.labels if not at.selects(one) or (adds and one.data_class in REGULATED))
    given = () if data_class is None else (Label(data_class=data_class, prefix=at.prefix, tag=at.tag),)
    labels = tuple(sorted({*stay, *given}, key=lambda one: (one.prefix, one.tag or (), one.data_class)))
    if len(labels) > max(LABELS_MAX, len(old.labels)):  # a merge of regions may have left more
        message = f"a bucket can have at most {LABELS_MAX} labels"
        raise InvalidArgument("classification.too_many", message, hint="classify by tag, or by a shorter prefix")
    new, tags = replace(old, labels=labels), dict([at.tag] if at.tag else [])
    before, after = old.of(at.prefix, tags), new.of(at.prefix, tags)
    if hold := old.hold_on(before - after):
        raise SafetyRefused(
            "classification.held",
            f"these objects would lose the class {hold.data_class}, which is under legal hold {hold.name}",
            hint=f"run `dwctl compliance hold release {hold.name}` first",
        )
    if not lower and (lowers(before, after) or old.kept_until(before, 0) > old.kept_until(after, 0)):
        raise SafetyRefused(
            "classification.lowering",
            f"these objects would lose the class {' and '.join(sorted(before - after))} and its protections",
            hint="as an admin, pass --lower and --reason",
        )
    present = new.possible()
    return replace(new, retentions=tuple(one for one in old.retentions if one.data_class in present))


def inheriting(old: Classification, new: Classification, others: Iterable[Classification]) -> Classification:
    """Gives the classes that the bucket has gained what other buckets keep everywhere."""
    gained = new.possible() - old.possible()
    for other in others:
        for retention in other.retentions:
            if retention.everywhere and retention.data_class in gained:
                new = (
                    with_retention(new, retention) if retention.seconds > new.seconds_of(retention.data_class) else new
                )
        for hold in other.holds:
            new = with_hold(new, hold) if hold.everywhere and hold.data_class in gained else new
    return new


def with_retention(old: Classification, retention: Retention) -> Classification:
    """A retention of 0 seconds takes that of its class away."""
    others = tuple(one for one in old.retentions if one.data_class is not retention.data_class)
    return replace(old, retentions=(*others, retention) if retention.seconds else others)


def shortens(old: Classification, retention: Retention) -> bool:
    return retention.seconds < old.seconds_of(retention.data_class)


def with_hold(old: Classification, hold: Hold) -> Classification:
    """A hold of that name and class stays as it was placed. Raises InvalidArgument where there are too many."""
    if any((one.name, one.data_class) == (hold.name, hold.data_class) for one in old.holds):
        return old
    if len(old.holds) >= HOLDS_MAX:
        raise InvalidArgument(
            "classification.too_many", f"a bucket can have at most {HOLDS_MAX} legal holds", hint="release a hold first"
        )
    return replace(old, holds=(*old.holds, hold))


def without_hold(old: Classification, name: str) -> Classification:
    return replace(old, holds=tuple(one for one in old.holds if one.name != name))


def adopting(cluster: Classification, buckets: Collection[Classification]) -> Classification:
    """Adds to the cluster's record what only buckets keep for all buckets. Below version 19 there is no record."""
    retentions = (one for bucket in buckets for one in bucket.retentions if not cluster.seconds_of(one.data_class))
    known = {(one.name, one.data_class) for one in cluster.holds}
    holds = (one for bucket in buckets for one in bucket.holds if (one.name, one.data_class) not in known)
    found = Classification(
        retentions=tuple(one for one in retentions if one.everywhere),
        holds=tuple(one for one in holds if one.everywhere),
    )
    return united(cluster, found)


def check_reason(reason: str) -> str:
    """Returns it as it is kept. Raises InvalidArgument classification.reason."""
    return kept_remark(reason, "classification.reason", required=True).strip()


def check_hold_name(name: str) -> str:
    """Raises InvalidArgument classification.hold_name."""
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}", name):
        message = "a hold name must have 1 to 64 letters, digits, dots, hyphens and underscores"
        raise InvalidArgument("classification.hold_name", message, hint="use the case name, such as case-2031")
    return name


def check_retention(seconds: int) -> int:
    """Raises InvalidArgument classification.retention."""
    if seconds > RETENTION_YEARS_MAX * 366 * DAY_SECONDS:
        message = f"the retention period must be at most {RETENTION_YEARS_MAX} years"
        raise InvalidArgument("classification.retention", message, hint="use a legal hold to keep data indefinitely")
    return seconds


def differences(old: Classification, new: Classification) -> str:
    """Names what the new one has and the old one lacks."""
    given = [one.words for one in new.labels if one not in old.labels]
    given += [
        f"retention of {one.data_class} for {format_period(one.seconds)}"
        for one in new.retentions
        if one not in old.retentions
    ]
    given += [f"hold {one.name} on {one.data_class}" for one in new.holds if one not in old.holds]
    return ", ".join(given)
