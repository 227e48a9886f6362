"""Finds settings that a bucket cannot have if it is strongly consistent across regions.

In such a bucket, the regions must agree on every change by consensus. With these settings, one region could change
objects on its own, or some regions would not receive all objects.
"""

from collections.abc import Mapping

from dwd.base.regions import FederationConfig
from dwd.base.replication import REPLICATION, decode_replication
from dwd.base.strong_buckets import Pact
from dwd.meta.core.control.documents import VERSIONING
from dwd.objects.core.lifecycle_rules import LIFECYCLE, decode_rules


def find_incompatible_setting(charter: FederationConfig, pact: Pact, documents: Mapping[str, bytes]) -> str:
    """Names a setting in `documents` that conflicts with strong consistency, or returns an empty string.

    `pact` is the bucket's cross-region consensus configuration.
    """
    if documents.get(VERSIONING):
        return "versioning"
    if any(rule.enabled and rule.expires for rule in decode_rules(documents.get(LIFECYCLE, b"")).rules):
        return "lifecycle rules that expire objects"
    settings = decode_replication(documents.get(REPLICATION, b""))
    if not all(settings.is_full_replica(region) for region in charter.members() if region.number in pact.holders):
        return "excluding a voting region, entirely or through rules"
    return ""
