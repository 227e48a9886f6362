"""Provides the admin API's service stubs and message modules.

Each service is imported on first use, because a command needs only one or two.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from importlib import import_module
from types import ModuleType

import grpc

lazy from dwd.pb.admin.v1 import (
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


def _make_stub_property[Stub](get_class: Callable[[], Callable[[grpc.Channel], Stub]]) -> cached_property[Stub]:
    return cached_property(lambda self: get_class()(self.channel))


class Services:
    """Provides each admin service's gRPC stub and message module as attributes, such as `jobs` and `jobs_pb`."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel

    pb = _make_messages_property("admin")
    stub = _make_stub_property(lambda: admin_pb2_grpc.AdminStub)
    advisories_pb = _make_messages_property("advisories")
    advisories = _make_stub_property(lambda: advisories_pb2_grpc.AdvisoriesStub)
    alerts_pb = _make_messages_property("alerts")
    alerts = _make_stub_property(lambda: alerts_pb2_grpc.AlertsStub)
    ldap_pb = _make_messages_property("ldap")
    ldap = _make_stub_property(lambda: ldap_pb2_grpc.LdapStub)
    approvals_pb = _make_messages_property("approvals")
    approvals = _make_stub_property(lambda: approvals_pb2_grpc.ApprovalsStub)
    siem_pb = _make_messages_property("siem")
    siem = _make_stub_property(lambda: siem_pb2_grpc.SiemStub)
    alert_channels_pb = _make_messages_property("alert_channels")
    alert_channels = _make_stub_property(lambda: alert_channels_pb2_grpc.AlertChannelsStub)
    audit_pb = _make_messages_property("audit")
    audit = _make_stub_property(lambda: audit_pb2_grpc.AuditStub)
    cluster_file_pb = _make_messages_property("cluster_file")
    cluster_file = _make_stub_property(lambda: cluster_file_pb2_grpc.ClusterFileStub)
    trash_pb = _make_messages_property("trash")
    trash = _make_stub_property(lambda: trash_pb2_grpc.TrashStub)
    undo_pb = _make_messages_property("undo")
    undo = _make_stub_property(lambda: undo_pb2_grpc.UndoStub)
    classes_pb = _make_messages_property("classes")
    classes = _make_stub_property(lambda: classes_pb2_grpc.DataClassesStub)
    attestation_pb = _make_messages_property("attestation")
    attestation = _make_stub_property(lambda: attestation_pb2_grpc.AttestationStub)
    incidents_pb = _make_messages_property("incidents")
    incidents = _make_stub_property(lambda: incidents_pb2_grpc.IncidentsStub)
    reviews_pb = _make_messages_property("reviews")
    reviews = _make_stub_property(lambda: reviews_pb2_grpc.AccessReviewsStub)
    raft_pb = _make_messages_property("consensus")
    raft = _make_stub_property(lambda: consensus_pb2_grpc.ConsensusStub)
    console_pb = _make_messages_property("console")
    console = _make_stub_property(lambda: console_pb2_grpc.ConsoleStub)
    geo_pb = _make_messages_property("geo")
    geo = _make_stub_property(lambda: geo_pb2_grpc.GeoStub)
    browsing_pb = _make_messages_property("browsing")
    browsing = _make_stub_property(lambda: browsing_pb2_grpc.BrowsingStub)
    bulk_pb = _make_messages_property("bulk")
    bulk = _make_stub_property(lambda: bulk_pb2_grpc.BulkStub)
    compliance_pb = _make_messages_property("compliance")
    compliance = _make_stub_property(lambda: compliance_pb2_grpc.ComplianceStub)
    conflicts_pb = _make_messages_property("conflicts")
    conflicts = _make_stub_property(lambda: conflicts_pb2_grpc.ConflictsStub)
    heal_pb = _make_messages_property("heal")
    healing = _make_stub_property(lambda: heal_pb2_grpc.HealingStub)
    layout_pb = _make_messages_property("layout")
    layouts = _make_stub_property(lambda: layout_pb2_grpc.LayoutsStub)
    keys_pb = _make_messages_property("keys")
    keys = _make_stub_property(lambda: keys_pb2_grpc.KeysStub)
    placement_pb = _make_messages_property("placement")
    placement = _make_stub_property(lambda: placement_pb2_grpc.PlacementStub)
    profiles_pb = _make_messages_property("profiles")
    profiles = _make_stub_property(lambda: profiles_pb2_grpc.ProfilesStub)
    validation_pb = _make_messages_property("validation")
    validation = _make_stub_property(lambda: validation_pb2_grpc.ValidationStub)
    access_pb = _make_messages_property("access")
    access = _make_stub_property(lambda: access_pb2_grpc.BucketAccessStub)
    configuration_pb = _make_messages_property("bucket_configuration")
    configuration = _make_stub_property(lambda: bucket_configuration_pb2_grpc.BucketConfigurationStub)
    iam_pb = _make_messages_property("iam")
    iam = _make_stub_property(lambda: iam_pb2_grpc.IamStub)
    devices_pb = _make_messages_property("devices")
    devices = _make_stub_property(lambda: devices_pb2_grpc.DevicesStub)
    diagnosis_pb = _make_messages_property("diagnosis")
    diagnosis = _make_stub_property(lambda: diagnosis_pb2_grpc.DiagnosisStub)
    metrics_pb = _make_messages_property("metrics")
    metrics = _make_stub_property(lambda: metrics_pb2_grpc.MetricsStub)
    usage_pb = _make_messages_property("usage")
    usage = _make_stub_property(lambda: usage_pb2_grpc.DiskUsageStub)
    monitor_pb = _make_messages_property("monitor")
    monitor = _make_stub_property(lambda: monitor_pb2_grpc.MonitorStub)
    operators_pb = _make_messages_property("operators")
    operators = _make_stub_property(lambda: operators_pb2_grpc.OperatorsStub)
    runbooks_pb = _make_messages_property("runbooks")
    runbooks = _make_stub_property(lambda: runbooks_pb2_grpc.RunbooksStub)
    settings_pb = _make_messages_property("settings")
    settings = _make_stub_property(lambda: settings_pb2_grpc.ClusterSettingsStub)
    drills_pb = _make_messages_property("drills")
    drills = _make_stub_property(lambda: drills_pb2_grpc.DrillsStub)
    events_pb = _make_messages_property("events")
    events = _make_stub_property(lambda: events_pb2_grpc.EventsStub)
    topology_pb = _make_messages_property("topology")
    topology = _make_stub_property(lambda: topology_pb2_grpc.TopologyStub)
    slos_pb = _make_messages_property("slos")
    slos = _make_stub_property(lambda: slos_pb2_grpc.SlosStub)
    sql_pb = _make_messages_property("sql")
    sql = _make_stub_property(lambda: sql_pb2_grpc.SqlStub)
    sql_views_pb = _make_messages_property("sql_views")
    sql_views = _make_stub_property(lambda: sql_views_pb2_grpc.SqlViewsStub)
    tokens_pb = _make_messages_property("tokens")
    tokens = _make_stub_property(lambda: tokens_pb2_grpc.TokensStub)
    upgrades_pb = _make_messages_property("upgrades")
    upgrades = _make_stub_property(lambda: upgrades_pb2_grpc.UpgradesStub)
    region_upgrades_pb = _make_messages_property("region_upgrades")
    region_upgrades = _make_stub_property(lambda: region_upgrades_pb2_grpc.RegionUpgradesStub)
    shards_pb = _make_messages_property("shards")
    shards = _make_stub_property(lambda: shards_pb2_grpc.ShardsStub)
    failover_pb = _make_messages_property("failover")
    failovers = _make_stub_property(lambda: failover_pb2_grpc.FailoversStub)
    restores_pb = _make_messages_property("restores")
    restores = _make_stub_property(lambda: restores_pb2_grpc.RestoresStub)
    lifecycle_pb = _make_messages_property("lifecycle")
    lifecycle = _make_stub_property(lambda: lifecycle_pb2_grpc.LifecycleStub)
    bucket_regions_pb = _make_messages_property("bucket_regions")
    bucket_regions = _make_stub_property(lambda: bucket_regions_pb2_grpc.BucketRegionsStub)
    regions_pb = _make_messages_property("regions")
    regions = _make_stub_property(lambda: regions_pb2_grpc.RegionsStub)
    repositories_pb = _make_messages_property("repositories")
    repositories = _make_stub_property(lambda: repositories_pb2_grpc.RepositoriesStub)
    remotes_pb = _make_messages_property("remotes")
    remotes = _make_stub_property(lambda: remotes_pb2_grpc.RemotesStub)
    backups_pb = _make_messages_property("backups")
    backups = _make_stub_property(lambda: backups_pb2_grpc.BackupsStub)
    jobs_pb = _make_messages_property("jobs")
    jobs = _make_stub_property(lambda: jobs_pb2_grpc.JobsStub)
