"""Declares the feature that exports a cluster's configuration to a file, and applies such a file to a cluster."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.plugins.feature import Feature, declare_service
from dwd.meta.core.control.backup_rules import HISTORY, LeftOut

OWN_KINDS = (
    Kind(
        name="applied_entries",
        title="Applied and pruned entries",
        records={"apply.managed": LeftOut("The next apply records its entries again."), "apply.pruned": HISTORY},
    ),
)

FEATURE = Feature(
    name="apply",
    services=(declare_service("ClusterFile", "dwd.features.apply.api.servicer:ClusterFileServicer"),),
    extensions=(KINDS.add("dwd.features.apply.feature:OWN_KINDS"),),
)
