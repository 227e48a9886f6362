"""Defines the data classes of a bucket's objects, and the retentions and legal holds that prevent their deletion.

A data class, such as PHI or PCI, says how sensitive an object is. A label is a rule that assigns a class to objects by
prefix and tag.

The control Raft group, which holds cluster-wide state, stores one `Classification` per bucket as JSON. It is replicated
to other regions and saved in backups. The same format is used for deleted buckets, and for the retentions and holds
that apply to all buckets.

Invariant: an object has the classes of all labels that match it. Adding a label therefore never removes protection.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from functools import lru_cache

from dwd.base import gates
from dwd.base.choices import parse_choice
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json

CLASSIFICATION = "classification"
"""The name under which a bucket's classification is stored among its other configurations."""
RECORDS_VERSION = gates.CLASSIFICATION_RECORDS
"""The first active version at which a bucket's classification and compliance frameworks are kept after its deletion.

From this version on, regions also merge their changes to these settings entry by entry.
"""
RECORD_KIND = "classes"
ALL_BUCKETS = "*"
"""The placeholder bucket name under which the retentions and legal holds for all buckets are stored."""
_DECODED_MAX = 1_024


class DataClass(StrEnum):
    PUBLIC = "public"
    INTERNAL = "internal"
    CONFIDENTIAL = "confidential"
    PHI = "phi"
    PCI = "pci"


Classes = frozenset[DataClass]
REGULATED: Classes = frozenset({DataClass.PHI, DataClass.PCI})
"""The regulated data classes, which have equal rank.

Every access to an object of such a class is audited. The access is refused if it cannot be audited.
"""
_RANKS = {DataClass.PUBLIC: 0, DataClass.INTERNAL: 1, DataClass.CONFIDENTIAL: 2, DataClass.PHI: 3, DataClass.PCI: 3}


@frozen
class Label:
    """A rule that assigns a data class to the objects under `prefix`.

    If `tag` (name and value) is set, the rule matches only objects with that tag.
    """

    data_class: DataClass
    prefix: str = ""
    tag: tuple[str, str] | None = None

    @property
    def description(self) -> str:
        under = f" under {self.prefix!r}" if self.prefix else ""
        return f"class {self.data_class}{under}" + (f" for tag {'='.join(self.tag)}" if self.tag else "")

    def matches(self, key: str, tags: Mapping[str, str]) -> bool:
        return key.startswith(self.prefix) and (self.tag is None or tags.get(self.tag[0]) == self.tag[1])


@frozen
class Retention:
    """Prevents deleting object versions of the class until they are `seconds` old."""

    data_class: DataClass
    seconds: int
    everywhere: bool = False
    """Whether the retention was set for all buckets. If so, a bucket that gains the class inherits it."""


@frozen
class Hold:
    """A legal hold. No object version of the class is deleted until the hold is released.

    `everywhere` means that the hold was placed on all buckets, so a bucket that gains the class inherits it.
    """

    name: str
    data_class: DataClass
    everywhere: bool = False
    placed_by: str = ""
    placed_unix_ms: int = 0
    reason: str = ""


@frozen
class Classification:
    labels: tuple[Label, ...] = ()
    retentions: tuple[Retention, ...] = ()
    holds: tuple[Hold, ...] = ()

    @property
    def has_retention_or_hold(self) -> bool:
        """Whether any retention or legal hold is set."""
        return bool(self.retentions or self.holds)

    def classify_object(self, key: str, tags: Mapping[str, str]) -> Classes:
        """Returns the classes of an object, or an empty set if it is unclassified."""
        return frozenset(label.data_class for label in self.labels if label.matches(key, tags))

    def possible_classes(self, key: str | None = None) -> Classes:
        """Returns the classes that an object at `key` may have, whatever its tags.

        Without a key, returns the classes that any object in the bucket may have.
        """
        return frozenset(label.data_class for label in self.labels if key is None or key.startswith(label.prefix))

    def retention_end_ms(self, classes: Classes, written_unix_ms: int) -> int:
        """Returns when the retention of an object version with these classes ends, in Unix ms, or 0 if none applies."""
        seconds = max(
            (retention.seconds for retention in self.retentions if retention.data_class in classes), default=0
        )
        return seconds and written_unix_ms + seconds * 1_000

    def retention_seconds(self, data_class: DataClass) -> int:
        """Returns a data class's retention period in seconds, or 0 if it has none."""
        return next((retention.seconds for retention in self.retentions if retention.data_class is data_class), 0)

    def find_hold(self, classes: Classes) -> Hold | None:
        """Returns one of the legal holds on these classes."""
        return next((hold for hold in self.holds if hold.data_class in classes), None)


UNCLASSIFIED = Classification()


def strictest_classes(classes: Iterable[DataClass]) -> Classes:
    """Returns the highest-ranked classes, which users see as the object's class."""
    distinct = frozenset(classes)
    return frozenset(
        candidate for candidate in distinct if _RANKS[candidate] == max(_RANKS[data_class] for data_class in distinct)
    )


def is_downgrade(before: Classes, after: Classes) -> bool:
    """Returns whether an object loses a class without gaining a higher-ranked class."""
    highest_rank = max((_RANKS[data_class] for data_class in after), default=-1)
    return any(_RANKS[data_class] >= highest_rank for data_class in before - after)


def parse_class(text: str) -> DataClass:
    """Parses a data class name. Raises InvalidArgument classification.no_such_class."""
    return parse_choice(DataClass, text, "data class", "classification.no_such_class")


def encode_classification(value: Classification) -> bytes:
    return b"" if value == UNCLASSIFIED else to_json(value)


@lru_cache(maxsize=_DECODED_MAX)
def decode_classification(document: bytes) -> Classification:
    """Decodes the document. Raises Corrupt, so that an unreadable document is never treated as unclassified."""
    return from_json(Classification, document) if document else UNCLASSIFIED
