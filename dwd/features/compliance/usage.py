"""Decides whether a node must load the compliance enforcer, checks and workers. It reads only in-memory state."""

from typing import TYPE_CHECKING

from dwd.api.config import S3, SignatureV2
from dwd.api.plugins.feature import has_records
from dwd.features.compliance.classification.crypto import KeyAges
from dwd.features.compliance.enforcement.guards import get_enabled_frameworks

if TYPE_CHECKING:
    from dwd.features.context import FeatureContext

TOTP_RECORDS = "compliance.totp"
_has_state = has_records("compliance.baseline", "compliance.drift", "compliance.emergency", "compliance.sheet")


def is_in_use(context: FeatureContext) -> bool:
    """Returns whether a compliance framework is enabled, or a disabled one left records that still need attention."""
    return bool(get_enabled_frameworks(context.meta.view).scopes) or _has_state(context)


def has_sessions(context: FeatureContext) -> bool:
    """Returns whether idle sessions may have to end. Those of enrolled operators end even without a framework."""
    return is_in_use(context) or context.meta.view.has_records(TOTP_RECORDS)


def should_watch_settings(context: FeatureContext) -> bool:
    """Returns whether the node must monitor its settings for compliance.

    This is also true if the node uses weak cryptography, which it reports even before a framework is enabled.
    """
    return is_in_use(context) or always_accepts_v2(context) or key_ages(context).of_certificate().is_too_old


def always_accepts_v2(context: FeatureContext) -> bool:
    return context.get(S3).signature_v2 is SignatureV2.ALWAYS


def key_ages(context: FeatureContext) -> KeyAges:
    return KeyAges(context.meta, context.clock, lambda: context.certificate().life)
