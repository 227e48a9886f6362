"""The services of the admin API: gRPC serves them to dwctl and to other nodes, REST to whoever has a token."""

from __future__ import annotations

from typing import Protocol

import grpc

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.browsing import BrowsingServicer
from dwd.api.admin.rpc.bucket_access import BucketAccessServicer
from dwd.api.admin.rpc.bucket_regions import BucketRegionsServicer
from dwd.api.admin.rpc.bulk import BulkServicer
from dwd.api.admin.rpc.cluster_settings.servicer import ClusterSettingsServicer
from dwd.api.admin.rpc.conflicts import ConflictsServicer
from dwd.api.admin.rpc.consensus import ConsensusServicer
from dwd.api.admin.rpc.devices import DevicesServicer
from dwd.api.admin.rpc.events import EventsServicer
from dwd.api.admin.rpc.failover import FailoversServicer
from dwd.api.admin.rpc.geo import GeoServicer
from dwd.api.admin.rpc.healing import HealingServicer
from dwd.api.admin.rpc.jobs import JobsServicer
from dwd.api.admin.rpc.keys import KeysServicer
from dwd.api.admin.rpc.layouts import LayoutsServicer
from dwd.api.admin.rpc.lifecycle import LifecycleServicer
from dwd.api.admin.rpc.operators import OperatorsServicer
from dwd.api.admin.rpc.placement import PlacementServicer
from dwd.api.admin.rpc.profiles import ProfilesServicer
from dwd.api.admin.rpc.regions import RegionsServicer
from dwd.api.admin.rpc.remotes import RemotesServicer
from dwd.api.admin.rpc.servicer import AdminServicer
from dwd.api.admin.rpc.shards import ShardsServicer
from dwd.api.admin.rpc.tokens import TokensServicer
from dwd.api.admin.rpc.topology import TopologyServicer
from dwd.api.admin.rpc.validation import ValidationServicer
from dwd.api.console.rpc.servicer import ConsoleServicer
from dwd.api.rest.blobs.table import ENDPOINTS
from dwd.api.s3.core.routing import Operation
from dwd.features.alerting.api.channels import AlertChannelsServicer
from dwd.features.alerting.api.servicer import AlertsServicer
from dwd.features.audit.api.servicer import AuditServicer
from dwd.features.audit.api.siem import SiemServicer
from dwd.features.backup.api.backups import BackupsServicer
from dwd.features.backup.api.repositories import RepositoriesServicer
from dwd.features.backup.api.restores import RestoresServicer
from dwd.features.compliance.classification.api.servicer import DataClassesServicer
from dwd.features.compliance.enforcement.api.servicer import ComplianceServicer
from dwd.features.compliance.reports.api.incidents import IncidentsServicer
from dwd.features.compliance.reports.api.reviews import AccessReviewsServicer
from dwd.features.compliance.reports.api.servicer import AttestationServicer
from dwd.features.diagnosis.api.servicer import DiagnosisServicer
from dwd.features.drills.api import DrillsServicer
from dwd.features.intrusion.api import MonitorServicer
from dwd.features.metrics.api.servicer import MetricsServicer
from dwd.features.runbooks.api.servicer import RunbooksServicer
from dwd.features.slo.api.servicer import SlosServicer
from dwd.features.sql.api.servicer import SqlServicer
from dwd.features.sql.api.views import SqlViewsServicer
from dwd.features.sql.service.queries import QueryService
from dwd.features.upgrade.api.regions import RegionUpgradesServicer
from dwd.features.upgrade.api.servicer import UpgradesServicer
from dwd.features.vulnerabilities.api.servicer import AdvisoriesServicer


class Servicer(Protocol):
    """One service."""

    def register(self, server: grpc.aio.Server) -> None: ...


def servicers(context: AdminContext, queries: QueryService) -> tuple[Servicer, ...]:
    return (
        AccessReviewsServicer(context),
        AdminServicer(context),
        AdvisoriesServicer(context.advisories),
        AlertChannelsServicer(context),
        AlertsServicer(context),
        AuditServicer(context, _audited_operations()),
        AttestationServicer(context),
        BrowsingServicer(context),
        BucketAccessServicer(context),
        BulkServicer(context),
        ClusterSettingsServicer(context),
        ComplianceServicer(context),
        ConflictsServicer(context),
        ConsensusServicer(context),
        ConsoleServicer(context),
        DataClassesServicer(context),
        DevicesServicer(context),
        DiagnosisServicer(context),
        DrillsServicer(context),
        EventsServicer(context),
        GeoServicer(context),
        HealingServicer(context),
        IncidentsServicer(context),
        JobsServicer(context),
        KeysServicer(context),
        LayoutsServicer(context),
        LifecycleServicer(context),
        MetricsServicer(context.history, context.clock),
        MonitorServicer(context),
        OperatorsServicer(context),
        PlacementServicer(context),
        ProfilesServicer(context),
        BucketRegionsServicer(context),
        FailoversServicer(context),
        RegionsServicer(context),
        RegionUpgradesServicer(context),
        BackupsServicer(context),
        RemotesServicer(context),
        RepositoriesServicer(context),
        RestoresServicer(context),
        RunbooksServicer(context),
        ShardsServicer(context),
        SiemServicer(context),
        SlosServicer(context),
        SqlServicer(context, queries),
        SqlViewsServicer(context, queries),
        TokensServicer(context),
        TopologyServicer(context),
        UpgradesServicer(context),
        ValidationServicer(context),
    )


def _audited_operations() -> list[str]:
    return [*(f"s3:{one.value}" for one in Operation), *(f"rest:{one.operation.name}" for one in ENDPOINTS)]
