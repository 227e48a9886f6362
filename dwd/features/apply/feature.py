"""Declares the feature that exports a cluster's configuration to a file, and applies such a file to a cluster."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.plugins.access import ADMINS, EVERYBODY, OPERATE, READ, Access
from dwd.api.plugins.feature import Feature, Service
from dwd.meta.core.control.backup_rules import HISTORY, LeftOut
from dwd.net.middleware.request import Effect

OWN_KINDS = (
    Kind(
        name="applied_entries",
        title="Applied and pruned entries",
        records={"apply.managed": LeftOut("The next apply records its entries again."), "apply.pruned": HISTORY},
    ),
)

FEATURE = Feature(
    name="apply",
    services=(
        Service(
            name="ClusterFile",
            proto="cluster_file",
            build="dwd.features.apply.api.servicer:ClusterFileServicer",
            access={
                "ExportClusterFile": Access(roles=EVERYBODY, effect=Effect.INSPECT),
                "PlanClusterFile": READ,
                "ApplyClusterFile": OPERATE,
                "SetBucketSetting": Access(roles=ADMINS, effect=Effect.POLICY),
            },
        ),
    ),
    extensions=(KINDS.add("dwd.features.apply.feature:OWN_KINDS"),),
)
