"""Provides the admin API's service stubs and message modules.

Each service is imported on first use, because a command needs only one or two.
"""

from __future__ import annotations

from functools import cached_property
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Any

import grpc

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import (
        access_pb2_grpc,
        admin_pb2_grpc,
        advisories_pb2_grpc,
        alert_channels_pb2_grpc,
        alerts_pb2_grpc,
        attestation_pb2_grpc,
        audit_pb2_grpc,
        backups_pb2_grpc,
        browsing_pb2_grpc,
        bucket_configuration_pb2_grpc,
        bucket_regions_pb2_grpc,
        bulk_pb2_grpc,
        classes_pb2_grpc,
        cluster_file_pb2_grpc,
        compliance_pb2_grpc,
        conflicts_pb2_grpc,
        consensus_pb2_grpc,
        console_pb2_grpc,
        devices_pb2_grpc,
        diagnosis_pb2_grpc,
        drills_pb2_grpc,
        events_pb2_grpc,
        failover_pb2_grpc,
        geo_pb2_grpc,
        heal_pb2_grpc,
        iam_pb2_grpc,
        incidents_pb2_grpc,
        jobs_pb2_grpc,
        keys_pb2_grpc,
        layout_pb2_grpc,
        lifecycle_pb2_grpc,
        metrics_pb2_grpc,
        monitor_pb2_grpc,
        operators_pb2_grpc,
        placement_pb2_grpc,
        profiles_pb2_grpc,
        region_upgrades_pb2_grpc,
        regions_pb2_grpc,
        remotes_pb2_grpc,
        repositories_pb2_grpc,
        restores_pb2_grpc,
        reviews_pb2_grpc,
        runbooks_pb2_grpc,
        settings_pb2_grpc,
        shards_pb2_grpc,
        siem_pb2_grpc,
        slos_pb2_grpc,
        sql_pb2_grpc,
        sql_views_pb2_grpc,
        tokens_pb2_grpc,
        topology_pb2_grpc,
        upgrades_pb2_grpc,
        validation_pb2_grpc,
    )

PACKAGE = "dwd.pb.admin.v1"


def _messages(file: str) -> cached_property[ModuleType]:
    return cached_property(lambda _: import_module(f"{PACKAGE}.{file}_pb2"))


def _stub(file: str, name: str) -> cached_property[Any]:
    return cached_property(lambda self: getattr(import_module(f"{PACKAGE}.{file}_pb2_grpc"), name)(self.channel))


class Services:
    """Holds the messages and the stub of each service, by the name of its .proto file."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel

    pb = _messages("admin")
    stub: cached_property[admin_pb2_grpc.AdminStub] = _stub("admin", "AdminStub")
    advisories_pb = _messages("advisories")
    advisories: cached_property[advisories_pb2_grpc.AdvisoriesStub] = _stub("advisories", "AdvisoriesStub")
    alerts_pb = _messages("alerts")
    alerts: cached_property[alerts_pb2_grpc.AlertsStub] = _stub("alerts", "AlertsStub")
    siem_pb = _messages("siem")
    siem: cached_property[siem_pb2_grpc.SiemStub] = _stub("siem", "SiemStub")
    alert_channels_pb = _messages("alert_channels")
    alert_channels: cached_property[alert_channels_pb2_grpc.AlertChannelsStub] = _stub(
        "alert_channels", "AlertChannelsStub"
    )
    audit_pb = _messages("audit")
    audit: cached_property[audit_pb2_grpc.AuditStub] = _stub("audit", "AuditStub")
    cluster_file_pb = _messages("cluster_file")
    cluster_file: cached_property[cluster_file_pb2_grpc.ClusterFileStub] = _stub("cluster_file", "ClusterFileStub")
    classes_pb = _messages("classes")
    classes: cached_property[classes_pb2_grpc.DataClassesStub] = _stub("classes", "DataClassesStub")
    attestation_pb = _messages("attestation")
    attestation: cached_property[attestation_pb2_grpc.AttestationStub] = _stub("attestation", "AttestationStub")
    incidents_pb = _messages("incidents")
    incidents: cached_property[incidents_pb2_grpc.IncidentsStub] = _stub("incidents", "IncidentsStub")
    reviews_pb = _messages("reviews")
    reviews: cached_property[reviews_pb2_grpc.AccessReviewsStub] = _stub("reviews", "AccessReviewsStub")
    raft_pb = _messages("consensus")
    raft: cached_property[consensus_pb2_grpc.ConsensusStub] = _stub("consensus", "ConsensusStub")
    console_pb = _messages("console")
    console: cached_property[console_pb2_grpc.ConsoleStub] = _stub("console", "ConsoleStub")
    geo_pb = _messages("geo")
    geo: cached_property[geo_pb2_grpc.GeoStub] = _stub("geo", "GeoStub")
    browsing_pb = _messages("browsing")
    browsing: cached_property[browsing_pb2_grpc.BrowsingStub] = _stub("browsing", "BrowsingStub")
    bulk_pb = _messages("bulk")
    bulk: cached_property[bulk_pb2_grpc.BulkStub] = _stub("bulk", "BulkStub")
    compliance_pb = _messages("compliance")
    compliance: cached_property[compliance_pb2_grpc.ComplianceStub] = _stub("compliance", "ComplianceStub")
    conflicts_pb = _messages("conflicts")
    conflicts: cached_property[conflicts_pb2_grpc.ConflictsStub] = _stub("conflicts", "ConflictsStub")
    heal_pb = _messages("heal")
    healing: cached_property[heal_pb2_grpc.HealingStub] = _stub("heal", "HealingStub")
    layout_pb = _messages("layout")
    layouts: cached_property[layout_pb2_grpc.LayoutsStub] = _stub("layout", "LayoutsStub")
    keys_pb = _messages("keys")
    keys: cached_property[keys_pb2_grpc.KeysStub] = _stub("keys", "KeysStub")
    placement_pb = _messages("placement")
    placement: cached_property[placement_pb2_grpc.PlacementStub] = _stub("placement", "PlacementStub")
    profiles_pb = _messages("profiles")
    profiles: cached_property[profiles_pb2_grpc.ProfilesStub] = _stub("profiles", "ProfilesStub")
    validation_pb = _messages("validation")
    validation: cached_property[validation_pb2_grpc.ValidationStub] = _stub("validation", "ValidationStub")
    access_pb = _messages("access")
    access: cached_property[access_pb2_grpc.BucketAccessStub] = _stub("access", "BucketAccessStub")
    configuration_pb = _messages("bucket_configuration")
    configuration: cached_property[bucket_configuration_pb2_grpc.BucketConfigurationStub] = _stub(
        "bucket_configuration", "BucketConfigurationStub"
    )
    iam_pb = _messages("iam")
    iam: cached_property[iam_pb2_grpc.IamStub] = _stub("iam", "IamStub")
    devices_pb = _messages("devices")
    devices: cached_property[devices_pb2_grpc.DevicesStub] = _stub("devices", "DevicesStub")
    diagnosis_pb = _messages("diagnosis")
    diagnosis: cached_property[diagnosis_pb2_grpc.DiagnosisStub] = _stub("diagnosis", "DiagnosisStub")
    metrics_pb = _messages("metrics")
    metrics: cached_property[metrics_pb2_grpc.MetricsStub] = _stub("metrics", "MetricsStub")
    monitor_pb = _messages("monitor")
    monitor: cached_property[monitor_pb2_grpc.MonitorStub] = _stub("monitor", "MonitorStub")
    operators_pb = _messages("operators")
    operators: cached_property[operators_pb2_grpc.OperatorsStub] = _stub("operators", "OperatorsStub")
    runbooks_pb = _messages("runbooks")
    runbooks: cached_property[runbooks_pb2_grpc.RunbooksStub] = _stub("runbooks", "RunbooksStub")
    settings_pb = _messages("settings")
    settings: cached_property[settings_pb2_grpc.ClusterSettingsStub] = _stub("settings", "ClusterSettingsStub")
    drills_pb = _messages("drills")
    drills: cached_property[drills_pb2_grpc.DrillsStub] = _stub("drills", "DrillsStub")
    events_pb = _messages("events")
    events: cached_property[events_pb2_grpc.EventsStub] = _stub("events", "EventsStub")
    topology_pb = _messages("topology")
    topology: cached_property[topology_pb2_grpc.TopologyStub] = _stub("topology", "TopologyStub")
    slos_pb = _messages("slos")
    slos: cached_property[slos_pb2_grpc.SlosStub] = _stub("slos", "SlosStub")
    sql_pb = _messages("sql")
    sql: cached_property[sql_pb2_grpc.SqlStub] = _stub("sql", "SqlStub")
    sql_views_pb = _messages("sql_views")
    sql_views: cached_property[sql_views_pb2_grpc.SqlViewsStub] = _stub("sql_views", "SqlViewsStub")
    tokens_pb = _messages("tokens")
    tokens: cached_property[tokens_pb2_grpc.TokensStub] = _stub("tokens", "TokensStub")
    upgrades_pb = _messages("upgrades")
    upgrades: cached_property[upgrades_pb2_grpc.UpgradesStub] = _stub("upgrades", "UpgradesStub")
    region_upgrades_pb = _messages("region_upgrades")
    region_upgrades: cached_property[region_upgrades_pb2_grpc.RegionUpgradesStub] = _stub(
        "region_upgrades", "RegionUpgradesStub"
    )
    shards_pb = _messages("shards")
    shards: cached_property[shards_pb2_grpc.ShardsStub] = _stub("shards", "ShardsStub")
    failover_pb = _messages("failover")
    failovers: cached_property[failover_pb2_grpc.FailoversStub] = _stub("failover", "FailoversStub")
    restores_pb = _messages("restores")
    restores: cached_property[restores_pb2_grpc.RestoresStub] = _stub("restores", "RestoresStub")
    lifecycle_pb = _messages("lifecycle")
    lifecycle: cached_property[lifecycle_pb2_grpc.LifecycleStub] = _stub("lifecycle", "LifecycleStub")
    bucket_regions_pb = _messages("bucket_regions")
    bucket_regions: cached_property[bucket_regions_pb2_grpc.BucketRegionsStub] = _stub(
        "bucket_regions", "BucketRegionsStub"
    )
    regions_pb = _messages("regions")
    regions: cached_property[regions_pb2_grpc.RegionsStub] = _stub("regions", "RegionsStub")
    repositories_pb = _messages("repositories")
    repositories: cached_property[repositories_pb2_grpc.RepositoriesStub] = _stub("repositories", "RepositoriesStub")
    remotes_pb = _messages("remotes")
    remotes: cached_property[remotes_pb2_grpc.RemotesStub] = _stub("remotes", "RemotesStub")
    backups_pb = _messages("backups")
    backups: cached_property[backups_pb2_grpc.BackupsStub] = _stub("backups", "BackupsStub")
    jobs_pb = _messages("jobs")
    jobs: cached_property[jobs_pb2_grpc.JobsStub] = _stub("jobs", "JobsStub")
