"""Builds the issuer of STS sessions. This module and the JOSE library are loaded at the first STS request."""

from dwd.features.context import FeatureContext
from dwd.node.serving.directory import LazyDirectory
from dwd.objects.iam.issuer import SessionIssuer


def session_issuer(context: FeatureContext) -> SessionIssuer:
    return SessionIssuer(context.meta, context.keyring(), context.clock, LazyDirectory(context))
