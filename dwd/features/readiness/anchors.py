"""Checks that this region's audit log is anchored, and would stay so without another region."""

from dwd.features.audit.retention.anchors.ports import AnchorKind
from dwd.features.audit.retention.anchors.wiring import anchors_of
from dwd.features.context import FeatureContext
from dwd.regions.failover.core.facts import Weakness


def find_anchor_weaknesses(context: FeatureContext) -> list[Weakness]:
    """Returns the anchors outside the federation that fail, and advice if all anchors are in one other region.

    An anchor in a region fails while that region is lost, which must not count against its replacement.
    """
    anchors = {record.name: record.value for record in anchors_of(context).list_cached_anchors()}
    weaknesses = [
        Weakness(check="audit", problem=f"audit anchor {name} is failing", command="dwctl audit status")
        for name, anchor in anchors.items()
        if anchor.error and anchor.kind is not AnchorKind.REGION
    ]
    regions = {anchor.place if anchor.kind is AnchorKind.REGION else "" for anchor in anchors.values()}
    if len(regions) == 1 and (region := regions.pop()):
        problem, command = f"the audit log is anchored only in {region}", "dwctl audit anchor add --help"
        weaknesses.append(Weakness(check="audit", problem=problem, command=command, without=region, is_warning=False))
    return weaknesses
