"""Builds the issuer of sessions. A node loads it, and with it the JOSE library, at the first STS request."""

from __future__ import annotations

from dwd.features.context import FeatureContext
from dwd.objects.iam.issuer import SessionIssuer


def session_issuer(context: FeatureContext) -> SessionIssuer:
    return SessionIssuer(context.meta, context.keyring(), context.clock)
