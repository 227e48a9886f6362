"""Generated from proto/ by `make proto`; do not edit."""

from collections.abc import Callable
from functools import cached_property
from importlib import import_module
from types import ModuleType

import grpc

lazy from dwd.pb.admin.v1 import access_pb2_grpc
lazy from dwd.pb.admin.v1 import admin_pb2_grpc
lazy from dwd.pb.admin.v1 import advisories_pb2_grpc
lazy from dwd.pb.admin.v1 import alert_channels_pb2_grpc
lazy from dwd.pb.admin.v1 import alerts_pb2_grpc
lazy from dwd.pb.admin.v1 import approvals_pb2_grpc
lazy from dwd.pb.admin.v1 import attestation_pb2_grpc
lazy from dwd.pb.admin.v1 import audit_pb2_grpc
lazy from dwd.pb.admin.v1 import backups_pb2_grpc
lazy from dwd.pb.admin.v1 import browsing_pb2_grpc
lazy from dwd.pb.admin.v1 import bucket_configuration_pb2_grpc
lazy from dwd.pb.admin.v1 import bucket_regions_pb2_grpc
lazy from dwd.pb.admin.v1 import bulk_pb2_grpc
lazy from dwd.pb.admin.v1 import classes_pb2_grpc
lazy from dwd.pb.admin.v1 import cluster_file_pb2_grpc
lazy from dwd.pb.admin.v1 import compliance_pb2_grpc
lazy from dwd.pb.admin.v1 import conflicts_pb2_grpc
lazy from dwd.pb.admin.v1 import consensus_pb2_grpc
lazy from dwd.pb.admin.v1 import console_pb2_grpc
lazy from dwd.pb.admin.v1 import devices_pb2_grpc
lazy from dwd.pb.admin.v1 import events_pb2_grpc
lazy from dwd.pb.admin.v1 import heal_pb2_grpc
lazy from dwd.pb.admin.v1 import jobs_pb2_grpc
lazy from dwd.pb.admin.v1 import shards_pb2_grpc
lazy from dwd.pb.admin.v1 import diagnosis_pb2_grpc
lazy from dwd.pb.admin.v1 import drills_pb2_grpc
lazy from dwd.pb.admin.v1 import failover_pb2_grpc
lazy from dwd.pb.admin.v1 import geo_pb2_grpc
lazy from dwd.pb.admin.v1 import iam_pb2_grpc
lazy from dwd.pb.admin.v1 import incidents_pb2_grpc
lazy from dwd.pb.admin.v1 import keys_pb2_grpc
lazy from dwd.pb.admin.v1 import layout_pb2_grpc
lazy from dwd.pb.admin.v1 import ldap_pb2_grpc
lazy from dwd.pb.admin.v1 import lifecycle_pb2_grpc
lazy from dwd.pb.admin.v1 import metrics_pb2_grpc
lazy from dwd.pb.admin.v1 import monitor_pb2_grpc
lazy from dwd.pb.admin.v1 import operators_pb2_grpc
lazy from dwd.pb.admin.v1 import placement_pb2_grpc
lazy from dwd.pb.admin.v1 import profiles_pb2_grpc
lazy from dwd.pb.admin.v1 import region_upgrades_pb2_grpc
lazy from dwd.pb.admin.v1 import regions_pb2_grpc
lazy from dwd.pb.admin.v1 import remotes_pb2_grpc
lazy from dwd.pb.admin.v1 import repositories_pb2_grpc
lazy from dwd.pb.admin.v1 import restores_pb2_grpc
lazy from dwd.pb.admin.v1 import reviews_pb2_grpc
lazy from dwd.pb.admin.v1 import runbooks_pb2_grpc
lazy from dwd.pb.admin.v1 import set_aside_pb2_grpc
lazy from dwd.pb.admin.v1 import settings_pb2_grpc
lazy from dwd.pb.admin.v1 import siem_pb2_grpc
lazy from dwd.pb.admin.v1 import slos_pb2_grpc
lazy from dwd.pb.admin.v1 import sql_pb2_grpc
lazy from dwd.pb.admin.v1 import sql_views_pb2_grpc
lazy from dwd.pb.admin.v1 import tokens_pb2_grpc
lazy from dwd.pb.admin.v1 import topology_pb2_grpc
lazy from dwd.pb.admin.v1 import trash_pb2_grpc
lazy from dwd.pb.admin.v1 import undo_pb2_grpc
lazy from dwd.pb.admin.v1 import upgrades_pb2_grpc
lazy from dwd.pb.admin.v1 import usage_pb2_grpc
lazy from dwd.pb.admin.v1 import validation_pb2_grpc


def _make_messages_property(file: str) -> cached_property[ModuleType]:
    return cached_property(lambda _: import_module(f"dwd.pb.admin.v1.{file}_pb2"))


def _make_stub_property[Stub](get_class: Callable[[], Callable[[grpc.Channel], Stub]]) -> cached_property[Stub]:
    return cached_property(lambda self: get_class()(self.channel))


class Services:
    """Provides each service's stub and messages, such as `jobs` and `jobs_pb`. They are imported on first use."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel

    access_pb = _make_messages_property('access')
    access = _make_stub_property(lambda: access_pb2_grpc.BucketAccessStub)
    pb = _make_messages_property('admin')
    stub = _make_stub_property(lambda: admin_pb2_grpc.AdminStub)
    advisories_pb = _make_messages_property('advisories')
    advisories = _make_stub_property(lambda: advisories_pb2_grpc.AdvisoriesStub)
    alert_channels_pb = _make_messages_property('alert_channels')
    alert_channels = _make_stub_property(lambda: alert_channels_pb2_grpc.AlertChannelsStub)
    alerts_pb = _make_messages_property('alerts')
    alerts = _make_stub_property(lambda: alerts_pb2_grpc.AlertsStub)
    approvals_pb = _make_messages_property('approvals')
    approvals = _make_stub_property(lambda: approvals_pb2_grpc.ApprovalsStub)
    attestation_pb = _make_messages_property('attestation')
    attestation = _make_stub_property(lambda: attestation_pb2_grpc.AttestationStub)
    audit_pb = _make_messages_property('audit')
    audit = _make_stub_property(lambda: audit_pb2_grpc.AuditStub)
    backups_pb = _make_messages_property('backups')
    backups = _make_stub_property(lambda: backups_pb2_grpc.BackupsStub)
    browsing_pb = _make_messages_property('browsing')
    browsing = _make_stub_property(lambda: browsing_pb2_grpc.BrowsingStub)
    configuration_pb = _make_messages_property('bucket_configuration')
    configuration = _make_stub_property(lambda: bucket_configuration_pb2_grpc.BucketConfigurationStub)
    bucket_regions_pb = _make_messages_property('bucket_regions')
    bucket_regions = _make_stub_property(lambda: bucket_regions_pb2_grpc.BucketRegionsStub)
    bulk_pb = _make_messages_property('bulk')
    bulk = _make_stub_property(lambda: bulk_pb2_grpc.BulkStub)
    classes_pb = _make_messages_property('classes')
    classes = _make_stub_property(lambda: classes_pb2_grpc.DataClassesStub)
    cluster_file_pb = _make_messages_property('cluster_file')
    cluster_file = _make_stub_property(lambda: cluster_file_pb2_grpc.ClusterFileStub)
    compliance_pb = _make_messages_property('compliance')
    compliance = _make_stub_property(lambda: compliance_pb2_grpc.ComplianceStub)
    conflicts_pb = _make_messages_property('conflicts')
    conflicts = _make_stub_property(lambda: conflicts_pb2_grpc.ConflictsStub)
    raft_pb = _make_messages_property('consensus')
    raft = _make_stub_property(lambda: consensus_pb2_grpc.ConsensusStub)
    console_pb = _make_messages_property('console')
    console = _make_stub_property(lambda: console_pb2_grpc.ConsoleStub)
    devices_pb = _make_messages_property('devices')
    devices = _make_stub_property(lambda: devices_pb2_grpc.DevicesStub)
    events_pb = _make_messages_property('events')
    events = _make_stub_property(lambda: events_pb2_grpc.EventsStub)
    heal_pb = _make_messages_property('heal')
    healing = _make_stub_property(lambda: heal_pb2_grpc.HealingStub)
    jobs_pb = _make_messages_property('jobs')
    jobs = _make_stub_property(lambda: jobs_pb2_grpc.JobsStub)
    shards_pb = _make_messages_property('shards')
    shards = _make_stub_property(lambda: shards_pb2_grpc.ShardsStub)
    diagnosis_pb = _make_messages_property('diagnosis')
    diagnosis = _make_stub_property(lambda: diagnosis_pb2_grpc.DiagnosisStub)
    drills_pb = _make_messages_property('drills')
    drills = _make_stub_property(lambda: drills_pb2_grpc.DrillsStub)
    failover_pb = _make_messages_property('failover')
    failovers = _make_stub_property(lambda: failover_pb2_grpc.FailoversStub)
    geo_pb = _make_messages_property('geo')
    geo = _make_stub_property(lambda: geo_pb2_grpc.GeoStub)
    iam_pb = _make_messages_property('iam')
    iam = _make_stub_property(lambda: iam_pb2_grpc.IamStub)
    incidents_pb = _make_messages_property('incidents')
    incidents = _make_stub_property(lambda: incidents_pb2_grpc.IncidentsStub)
    keys_pb = _make_messages_property('keys')
    keys = _make_stub_property(lambda: keys_pb2_grpc.KeysStub)
    layout_pb = _make_messages_property('layout')
    layouts = _make_stub_property(lambda: layout_pb2_grpc.LayoutsStub)
    ldap_pb = _make_messages_property('ldap')
    ldap = _make_stub_property(lambda: ldap_pb2_grpc.LdapStub)
    lifecycle_pb = _make_messages_property('lifecycle')
    lifecycle = _make_stub_property(lambda: lifecycle_pb2_grpc.LifecycleStub)
    metrics_pb = _make_messages_property('metrics')
    metrics = _make_stub_property(lambda: metrics_pb2_grpc.MetricsStub)
    monitor_pb = _make_messages_property('monitor')
    monitor = _make_stub_property(lambda: monitor_pb2_grpc.MonitorStub)
    operators_pb = _make_messages_property('operators')
    operators = _make_stub_property(lambda: operators_pb2_grpc.OperatorsStub)
    placement_pb = _make_messages_property('placement')
    placement = _make_stub_property(lambda: placement_pb2_grpc.PlacementStub)
    profiles_pb = _make_messages_property('profiles')
    profiles = _make_stub_property(lambda: profiles_pb2_grpc.ProfilesStub)
    region_upgrades_pb = _make_messages_property('region_upgrades')
    region_upgrades = _make_stub_property(lambda: region_upgrades_pb2_grpc.RegionUpgradesStub)
    regions_pb = _make_messages_property('regions')
    regions = _make_stub_property(lambda: regions_pb2_grpc.RegionsStub)
    remotes_pb = _make_messages_property('remotes')
    remotes = _make_stub_property(lambda: remotes_pb2_grpc.RemotesStub)
    repositories_pb = _make_messages_property('repositories')
    repositories = _make_stub_property(lambda: repositories_pb2_grpc.RepositoriesStub)
    restores_pb = _make_messages_property('restores')
    restores = _make_stub_property(lambda: restores_pb2_grpc.RestoresStub)
    reviews_pb = _make_messages_property('reviews')
    reviews = _make_stub_property(lambda: reviews_pb2_grpc.AccessReviewsStub)
    runbooks_pb = _make_messages_property('runbooks')
    runbooks = _make_stub_property(lambda: runbooks_pb2_grpc.RunbooksStub)
    set_aside_pb = _make_messages_property('set_aside')
    set_aside = _make_stub_property(lambda: set_aside_pb2_grpc.SetAsideStub)
    settings_pb = _make_messages_property('settings')
    settings = _make_stub_property(lambda: settings_pb2_grpc.ClusterSettingsStub)
    siem_pb = _make_messages_property('siem')
    siem = _make_stub_property(lambda: siem_pb2_grpc.SiemStub)
    slos_pb = _make_messages_property('slos')
    slos = _make_stub_property(lambda: slos_pb2_grpc.SlosStub)
    sql_pb = _make_messages_property('sql')
    sql = _make_stub_property(lambda: sql_pb2_grpc.SqlStub)
    sql_views_pb = _make_messages_property('sql_views')
    sql_views = _make_stub_property(lambda: sql_views_pb2_grpc.SqlViewsStub)
    tokens_pb = _make_messages_property('tokens')
    tokens = _make_stub_property(lambda: tokens_pb2_grpc.TokensStub)
    topology_pb = _make_messages_property('topology')
    topology = _make_stub_property(lambda: topology_pb2_grpc.TopologyStub)
    trash_pb = _make_messages_property('trash')
    trash = _make_stub_property(lambda: trash_pb2_grpc.TrashStub)
    undo_pb = _make_messages_property('undo')
    undo = _make_stub_property(lambda: undo_pb2_grpc.UndoStub)
    upgrades_pb = _make_messages_property('upgrades')
    upgrades = _make_stub_property(lambda: upgrades_pb2_grpc.UpgradesStub)
    usage_pb = _make_messages_property('usage')
    usage = _make_stub_property(lambda: usage_pb2_grpc.DiskUsageStub)
    validation_pb = _make_messages_property('validation')
    validation = _make_stub_property(lambda: validation_pb2_grpc.ValidationStub)
