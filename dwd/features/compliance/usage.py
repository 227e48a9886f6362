"""Decides from memory whether a node needs the enforcer, the checks and their workers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dwd.api.config import S3, SignatureV2
from dwd.api.plugins.feature import has_records
from dwd.features.compliance.classification.crypto import KeyAges
from dwd.features.compliance.enforcement.guards import switches_of

if TYPE_CHECKING:
    from dwd.features.context import FeatureContext

_has_state = has_records("compliance.baseline", "compliance.drift", "compliance.emergency", "compliance.sheet")


def is_in_use(context: FeatureContext) -> bool:
    """Returns whether a framework is enabled, or has left records that must still be watched or closed."""
    return bool(switches_of(context.meta.view).scopes) or _has_state(context)


def should_watch_settings(context: FeatureContext) -> bool:
    """Returns whether to monitor settings. A node reports weak cryptography even before a framework is enabled."""
    return is_in_use(context) or always_accepts_v2(context) or key_ages(context).of_certificate().too_old


def always_accepts_v2(context: FeatureContext) -> bool:
    return context.get(S3).signature_v2 is SignatureV2.ALWAYS


def key_ages(context: FeatureContext) -> KeyAges:
    return KeyAges(context.meta, context.clock, lambda: context.certificate().life)
