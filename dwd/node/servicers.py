"""The services of the admin API: gRPC serves them to dwctl and to other nodes, REST to whoever has a token."""

from __future__ import annotations

from typing import Protocol

import grpc

from dwd.admin.context import AdminContext
from dwd.admin.rpc.alerts.channels import AlertChannelsServicer
from dwd.admin.rpc.alerts.servicer import AlertsServicer
from dwd.admin.rpc.attestation.incidents import IncidentsServicer
from dwd.admin.rpc.attestation.reviews import AccessReviewsServicer
from dwd.admin.rpc.attestation.servicer import AttestationServicer
from dwd.admin.rpc.audit.servicer import AuditServicer
from dwd.admin.rpc.browsing import BrowsingServicer
from dwd.admin.rpc.bucket_access import BucketAccessServicer
from dwd.admin.rpc.bucket_regions import BucketRegionsServicer
from dwd.admin.rpc.bulk import BulkServicer
from dwd.admin.rpc.classes.servicer import DataClassesServicer
from dwd.admin.rpc.cluster_settings.servicer import ClusterSettingsServicer
from dwd.admin.rpc.compliance.servicer import ComplianceServicer
from dwd.admin.rpc.conflicts import ConflictsServicer
from dwd.admin.rpc.consensus import ConsensusServicer
from dwd.admin.rpc.devices import DevicesServicer
from dwd.admin.rpc.diagnosis.servicer import DiagnosisServicer
from dwd.admin.rpc.dr.backups import BackupsServicer
from dwd.admin.rpc.dr.drills import DrillsServicer
from dwd.admin.rpc.dr.repositories import RepositoriesServicer
from dwd.admin.rpc.dr.restores import RestoresServicer
from dwd.admin.rpc.dr.runbooks import RunbooksServicer
from dwd.admin.rpc.events import EventsServicer
from dwd.admin.rpc.failover import FailoversServicer
from dwd.admin.rpc.geo import GeoServicer
from dwd.admin.rpc.healing import HealingServicer
from dwd.admin.rpc.jobs import JobsServicer
from dwd.admin.rpc.keys import KeysServicer
from dwd.admin.rpc.layouts import LayoutsServicer
from dwd.admin.rpc.lifecycle import LifecycleServicer
from dwd.admin.rpc.metrics.servicer import MetricsServicer
from dwd.admin.rpc.monitor import MonitorServicer
from dwd.admin.rpc.operators import OperatorsServicer
from dwd.admin.rpc.placement import PlacementServicer
from dwd.admin.rpc.profiles import ProfilesServicer
from dwd.admin.rpc.regions import RegionsServicer
from dwd.admin.rpc.remotes import RemotesServicer
from dwd.admin.rpc.servicer import AdminServicer
from dwd.admin.rpc.shards import ShardsServicer
from dwd.admin.rpc.siem import SiemServicer
from dwd.admin.rpc.slo.servicer import SlosServicer
from dwd.admin.rpc.sql.servicer import SqlServicer
from dwd.admin.rpc.sql.views import SqlViewsServicer
from dwd.admin.rpc.tokens import TokensServicer
from dwd.admin.rpc.topology import TopologyServicer
from dwd.admin.rpc.upgrades.regions import RegionUpgradesServicer
from dwd.admin.rpc.upgrades.servicer import UpgradesServicer
from dwd.admin.rpc.validation import ValidationServicer
from dwd.advisories.rpc.servicer import AdvisoriesServicer
from dwd.console.rpc.servicer import ConsoleServicer
from dwd.gateway.core.routing import Operation
from dwd.rest.blobs.table import ENDPOINTS
from dwd.sql.service.queries import QueryService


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
