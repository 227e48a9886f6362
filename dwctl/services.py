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
        approvals_pb2_grpc,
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
        ldap_pb2_grpc,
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
        trash_pb2_grpc,
        undo_pb2_grpc,
        upgrades_pb2_grpc,
        usage_pb2_grpc,
        validation_pb2_grpc,
    )

PACKAGE = "dwd.pb.admin.v1"


def _make_messages_property(file: str) -> cached_property[ModuleType]:
    return cached_property(lambda _: import_module(f"{PACKAGE}.{file}_pb2"))


def _make_stub_property(file: str, name: str) -> cached_property[Any]:
    return cached_property(lambda self: getattr(import_module(f"{PACKAGE}.{file}_pb2_grpc"), name)(self.channel))


class Services:
    """Provides each admin service's gRPC stub and message module as attributes, such as `jobs` and `jobs_pb`."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel

    pb = _make_messages_property("admin")
    stub: cached_property[admin_pb2_grpc.AdminStub] = _make_stub_property("admin", "AdminStub")
    advisories_pb = _make_messages_property("advisories")
    advisories: cached_property[advisories_pb2_grpc.AdvisoriesStub] = _make_stub_property(
        "advisories", "AdvisoriesStub"
    )
    alerts_pb = _make_messages_property("alerts")
    alerts: cached_property[alerts_pb2_grpc.AlertsStub] = _make_stub_property("alerts", "AlertsStub")
    ldap_pb = _make_messages_property("ldap")
    ldap: cached_property[ldap_pb2_grpc.LdapStub] = _make_stub_property("ldap", "LdapStub")
    approvals_pb = _make_messages_property("approvals")
    approvals: cached_property[approvals_pb2_grpc.ApprovalsStub] = _make_stub_property("approvals", "ApprovalsStub")
    siem_pb = _make_messages_property("siem")
    siem: cached_property[siem_pb2_grpc.SiemStub] = _make_stub_property("siem", "SiemStub")
    alert_channels_pb = _make_messages_property("alert_channels")
    alert_channels: cached_property[alert_channels_pb2_grpc.AlertChannelsStub] = _make_stub_property(
        "alert_channels", "AlertChannelsStub"
    )
    audit_pb = _make_messages_property("audit")
    audit: cached_property[audit_pb2_grpc.AuditStub] = _make_stub_property("audit", "AuditStub")
    cluster_file_pb = _make_messages_property("cluster_file")
    cluster_file: cached_property[cluster_file_pb2_grpc.ClusterFileStub] = _make_stub_property(
        "cluster_file", "ClusterFileStub"
    )
    trash_pb = _make_messages_property("trash")
    trash: cached_property[trash_pb2_grpc.TrashStub] = _make_stub_property("trash", "TrashStub")
    undo_pb = _make_messages_property("undo")
    undo: cached_property[undo_pb2_grpc.UndoStub] = _make_stub_property("undo", "UndoStub")
    classes_pb = _make_messages_property("classes")
    classes: cached_property[classes_pb2_grpc.DataClassesStub] = _make_stub_property("classes", "DataClassesStub")
    attestation_pb = _make_messages_property("attestation")
    attestation: cached_property[attestation_pb2_grpc.AttestationStub] = _make_stub_property(
        "attestation", "AttestationStub"
    )
    incidents_pb = _make_messages_property("incidents")
    incidents: cached_property[incidents_pb2_grpc.IncidentsStub] = _make_stub_property("incidents", "IncidentsStub")
    reviews_pb = _make_messages_property("reviews")
    reviews: cached_property[reviews_pb2_grpc.AccessReviewsStub] = _make_stub_property("reviews", "AccessReviewsStub")
    raft_pb = _make_messages_property("consensus")
    raft: cached_property[consensus_pb2_grpc.ConsensusStub] = _make_stub_property("consensus", "ConsensusStub")
    console_pb = _make_messages_property("console")
    console: cached_property[console_pb2_grpc.ConsoleStub] = _make_stub_property("console", "ConsoleStub")
    geo_pb = _make_messages_property("geo")
    geo: cached_property[geo_pb2_grpc.GeoStub] = _make_stub_property("geo", "GeoStub")
    browsing_pb = _make_messages_property("browsing")
    browsing: cached_property[browsing_pb2_grpc.BrowsingStub] = _make_stub_property("browsing", "BrowsingStub")
    bulk_pb = _make_messages_property("bulk")
    bulk: cached_property[bulk_pb2_grpc.BulkStub] = _make_stub_property("bulk", "BulkStub")
    compliance_pb = _make_messages_property("compliance")
    compliance: cached_property[compliance_pb2_grpc.ComplianceStub] = _make_stub_property(
        "compliance", "ComplianceStub"
    )
    conflicts_pb = _make_messages_property("conflicts")
    conflicts: cached_property[conflicts_pb2_grpc.ConflictsStub] = _make_stub_property("conflicts", "ConflictsStub")
    heal_pb = _make_messages_property("heal")
    healing: cached_property[heal_pb2_grpc.HealingStub] = _make_stub_property("heal", "HealingStub")
    layout_pb = _make_messages_property("layout")
    layouts: cached_property[layout_pb2_grpc.LayoutsStub] = _make_stub_property("layout", "LayoutsStub")
    keys_pb = _make_messages_property("keys")
    keys: cached_property[keys_pb2_grpc.KeysStub] = _make_stub_property("keys", "KeysStub")
    placement_pb = _make_messages_property("placement")
    placement: cached_property[placement_pb2_grpc.PlacementStub] = _make_stub_property("placement", "PlacementStub")
    profiles_pb = _make_messages_property("profiles")
    profiles: cached_property[profiles_pb2_grpc.ProfilesStub] = _make_stub_property("profiles", "ProfilesStub")
    validation_pb = _make_messages_property("validation")
    validation: cached_property[validation_pb2_grpc.ValidationStub] = _make_stub_property(
        "validation", "ValidationStub"
    )
    access_pb = _make_messages_property("access")
    access: cached_property[access_pb2_grpc.BucketAccessStub] = _make_stub_property("access", "BucketAccessStub")
    configuration_pb = _make_messages_property("bucket_configuration")
    configuration: cached_property[bucket_configuration_pb2_grpc.BucketConfigurationStub] = _make_stub_property(
        "bucket_configuration", "BucketConfigurationStub"
    )
    iam_pb = _make_messages_property("iam")
    iam: cached_property[iam_pb2_grpc.IamStub] = _make_stub_property("iam", "IamStub")
    devices_pb = _make_messages_property("devices")
    devices: cached_property[devices_pb2_grpc.DevicesStub] = _make_stub_property("devices", "DevicesStub")
    diagnosis_pb = _make_messages_property("diagnosis")
    diagnosis: cached_property[diagnosis_pb2_grpc.DiagnosisStub] = _make_stub_property("diagnosis", "DiagnosisStub")
    metrics_pb = _make_messages_property("metrics")
    metrics: cached_property[metrics_pb2_grpc.MetricsStub] = _make_stub_property("metrics", "MetricsStub")
    usage_pb = _make_messages_property("usage")
    usage: cached_property[usage_pb2_grpc.DiskUsageStub] = _make_stub_property("usage", "DiskUsageStub")
    monitor_pb = _make_messages_property("monitor")
    monitor: cached_property[monitor_pb2_grpc.MonitorStub] = _make_stub_property("monitor", "MonitorStub")
    operators_pb = _make_messages_property("operators")
    operators: cached_property[operators_pb2_grpc.OperatorsStub] = _make_stub_property("operators", "OperatorsStub")
    runbooks_pb = _make_messages_property("runbooks")
    runbooks: cached_property[runbooks_pb2_grpc.RunbooksStub] = _make_stub_property("runbooks", "RunbooksStub")
    settings_pb = _make_messages_property("settings")
    settings: cached_property[settings_pb2_grpc.ClusterSettingsStub] = _make_stub_property(
        "settings", "ClusterSettingsStub"
    )
    drills_pb = _make_messages_property("drills")
    drills: cached_property[drills_pb2_grpc.DrillsStub] = _make_stub_property("drills", "DrillsStub")
    events_pb = _make_messages_property("events")
    events: cached_property[events_pb2_grpc.EventsStub] = _make_stub_property("events", "EventsStub")
    topology_pb = _make_messages_property("topology")
    topology: cached_property[topology_pb2_grpc.TopologyStub] = _make_stub_property("topology", "TopologyStub")
    slos_pb = _make_messages_property("slos")
    slos: cached_property[slos_pb2_grpc.SlosStub] = _make_stub_property("slos", "SlosStub")
    sql_pb = _make_messages_property("sql")
    sql: cached_property[sql_pb2_grpc.SqlStub] = _make_stub_property("sql", "SqlStub")
    sql_views_pb = _make_messages_property("sql_views")
    sql_views: cached_property[sql_views_pb2_grpc.SqlViewsStub] = _make_stub_property("sql_views", "SqlViewsStub")
    tokens_pb = _make_messages_property("tokens")
    tokens: cached_property[tokens_pb2_grpc.TokensStub] = _make_stub_property("tokens", "TokensStub")
    upgrades_pb = _make_messages_property("upgrades")
    upgrades: cached_property[upgrades_pb2_grpc.UpgradesStub] = _make_stub_property("upgrades", "UpgradesStub")
    region_upgrades_pb = _make_messages_property("region_upgrades")
    region_upgrades: cached_property[region_upgrades_pb2_grpc.RegionUpgradesStub] = _make_stub_property(
        "region_upgrades", "RegionUpgradesStub"
    )
    shards_pb = _make_messages_property("shards")
    shards: cached_property[shards_pb2_grpc.ShardsStub] = _make_stub_property("shards", "ShardsStub")
    failover_pb = _make_messages_property("failover")
    failovers: cached_property[failover_pb2_grpc.FailoversStub] = _make_stub_property("failover", "FailoversStub")
    restores_pb = _make_messages_property("restores")
    restores: cached_property[restores_pb2_grpc.RestoresStub] = _make_stub_property("restores", "RestoresStub")
    lifecycle_pb = _make_messages_property("lifecycle")
    lifecycle: cached_property[lifecycle_pb2_grpc.LifecycleStub] = _make_stub_property("lifecycle", "LifecycleStub")
    bucket_regions_pb = _make_messages_property("bucket_regions")
    bucket_regions: cached_property[bucket_regions_pb2_grpc.BucketRegionsStub] = _make_stub_property(
        "bucket_regions", "BucketRegionsStub"
    )
    regions_pb = _make_messages_property("regions")
    regions: cached_property[regions_pb2_grpc.RegionsStub] = _make_stub_property("regions", "RegionsStub")
    repositories_pb = _make_messages_property("repositories")
    repositories: cached_property[repositories_pb2_grpc.RepositoriesStub] = _make_stub_property(
        "repositories", "RepositoriesStub"
    )
    remotes_pb = _make_messages_property("remotes")
    remotes: cached_property[remotes_pb2_grpc.RemotesStub] = _make_stub_property("remotes", "RemotesStub")
    backups_pb = _make_messages_property("backups")
    backups: cached_property[backups_pb2_grpc.BackupsStub] = _make_stub_property("backups", "BackupsStub")
    jobs_pb = _make_messages_property("jobs")
    jobs: cached_property[jobs_pb2_grpc.JobsStub] = _make_stub_property("jobs", "JobsStub")
