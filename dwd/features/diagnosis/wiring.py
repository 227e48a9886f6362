"""Tells this node's refusal log which access keys exist."""

from __future__ import annotations

from dwd.base.errors import DwError
from dwd.features.context import FeatureContext


def start(context: FeatureContext) -> None:
    def key_exists(access_key: str) -> bool:
        try:
            return context.meta.view.access_key(access_key).key is not None
        except DwError:
            return False

    context.middleware.refusals.key_exists = key_exists
