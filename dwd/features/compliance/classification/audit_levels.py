"""Decides which requests must be audited because of data classes."""

from dwd.base.formats.classification import REGULATED, UNCLASSIFIED
from dwd.meta.view import ControlView
from dwd.net.middleware.request import Audit, Effect, Request

_ABOUT_ONE_OBJECT = frozenset({Effect.READ, Effect.WRITE, Effect.DELETE})


def required_level(view: ControlView, request: Request) -> Audit:
    """Returns the audit level that the bucket's data classes require for a request.

    Every class that might apply counts, because the object's tags are not known yet and a listing may show any key.
    """
    classification = view.classification(request.bucket[:64])  # a longer name is no bucket's, and must not be cached
    if classification is UNCLASSIFIED:
        return Audit.OFF
    key = request.key if request.key and request.effect in _ABOUT_ONE_OBJECT else None
    if classification.possible_classes(key) & REGULATED:
        return Audit.STRICT
    # An administrator can lower an object's class by changing its tags.
    by_tags = any(label.tag for label in classification.labels)
    return Audit.WRITES if by_tags and request.action.endswith("Tagging") else Audit.OFF


def is_regulated(view: ControlView, bucket: str) -> bool:
    """Returns whether any object of the bucket may be PHI or PCI."""
    classification = view.classification(bucket)
    return classification is not UNCLASSIFIED and bool(classification.possible_classes() & REGULATED)
