"""The gRPC side of dwctl: one channel to a node that answers, errors as DwError.

grpc takes a quarter of a second to import, so this module is imported only by commands that talk to a cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any, TypeVar

import grpc

from dwctl.context import ClusterContext
from dwctl.dial import Dial
from dwctl.dry_run import withhold
from dwctl.output import chosen_output
from dwctl.papers import load_papers, read_authority, read_token
from dwctl.releases import mismatch, unknown_call
from dwctl.trust import learn_authorities
from dwd.base import limits, wire
from dwd.base.errors import DeadlineExceeded, DwError, OutcomeUnknown, SafetyRefused, Unavailable
from dwd.pb.admin.v1 import (
    access_pb2,
    access_pb2_grpc,
    admin_pb2,
    admin_pb2_grpc,
    backups_pb2,
    backups_pb2_grpc,
    bucket_regions_pb2,
    bucket_regions_pb2_grpc,
    bulk_pb2,
    bulk_pb2_grpc,
    conflicts_pb2,
    conflicts_pb2_grpc,
    consensus_pb2,
    consensus_pb2_grpc,
    devices_pb2,
    devices_pb2_grpc,
    drills_pb2,
    drills_pb2_grpc,
    events_pb2,
    events_pb2_grpc,
    failover_pb2,
    failover_pb2_grpc,
    geo_pb2,
    geo_pb2_grpc,
    heal_pb2,
    heal_pb2_grpc,
    jobs_pb2,
    jobs_pb2_grpc,
    keys_pb2,
    keys_pb2_grpc,
    layout_pb2,
    layout_pb2_grpc,
    lifecycle_pb2,
    lifecycle_pb2_grpc,
    operators_pb2,
    operators_pb2_grpc,
    profiles_pb2,
    profiles_pb2_grpc,
    regions_pb2,
    regions_pb2_grpc,
    remotes_pb2,
    remotes_pb2_grpc,
    repositories_pb2,
    repositories_pb2_grpc,
    restores_pb2,
    restores_pb2_grpc,
    runbooks_pb2,
    runbooks_pb2_grpc,
    settings_pb2,
    settings_pb2_grpc,
    shards_pb2,
    shards_pb2_grpc,
    tokens_pb2,
    tokens_pb2_grpc,
    validation_pb2,
    validation_pb2_grpc,
)

SERVER_NAME = "node.dwd"
"""A DNS name every node's certificate carries: operators accept any node of their cluster."""
CALL_SECONDS = 30.0
STREAM_SECONDS = 3600.0
TRUST_SECONDS = 5.0

Answer = TypeVar("Answer")


class AdminClient:
    """Calls on the first node that answers. Only connecting is retried elsewhere: a call that was sent is not."""

    def __init__(
        self, channel: grpc.Channel, address: str, cluster: ClusterContext | None = None, version: str = ""
    ) -> None:
        self.address = address
        self.version = version
        self.cluster = cluster
        self.pb = admin_pb2
        self.stub = admin_pb2_grpc.AdminStub(channel)
        self.raft_pb = consensus_pb2
        self.raft = consensus_pb2_grpc.ConsensusStub(channel)
        self.geo_pb = geo_pb2
        self.geo = geo_pb2_grpc.GeoStub(channel)
        self.bulk_pb = bulk_pb2
        self.bulk = bulk_pb2_grpc.BulkStub(channel)
        self.conflicts_pb = conflicts_pb2
        self.conflicts = conflicts_pb2_grpc.ConflictsStub(channel)
        self.heal_pb = heal_pb2
        self.healing = heal_pb2_grpc.HealingStub(channel)
        self.layout_pb = layout_pb2
        self.layouts = layout_pb2_grpc.LayoutsStub(channel)
        self.keys_pb = keys_pb2
        self.keys = keys_pb2_grpc.KeysStub(channel)
        self.profiles_pb = profiles_pb2
        self.profiles = profiles_pb2_grpc.ProfilesStub(channel)
        self.validation_pb = validation_pb2
        self.validation = validation_pb2_grpc.ValidationStub(channel)
        self.access_pb = access_pb2
        self.access = access_pb2_grpc.BucketAccessStub(channel)
        self.devices_pb = devices_pb2
        self.devices = devices_pb2_grpc.DevicesStub(channel)
        self.operators_pb = operators_pb2
        self.operators = operators_pb2_grpc.OperatorsStub(channel)
        self.runbooks_pb = runbooks_pb2
        self.runbooks = runbooks_pb2_grpc.RunbooksStub(channel)
        self.settings_pb = settings_pb2
        self.settings = settings_pb2_grpc.ClusterSettingsStub(channel)
        self.drills_pb = drills_pb2
        self.drills = drills_pb2_grpc.DrillsStub(channel)
        self.events_pb = events_pb2
        self.events = events_pb2_grpc.EventsStub(channel)
        self.tokens_pb = tokens_pb2
        self.tokens = tokens_pb2_grpc.TokensStub(channel)
        self.shards_pb = shards_pb2
        self.shards = shards_pb2_grpc.ShardsStub(channel)
        self.failover_pb = failover_pb2
        self.failovers = failover_pb2_grpc.FailoversStub(channel)
        self.restores_pb = restores_pb2
        self.restores = restores_pb2_grpc.RestoresStub(channel)
        self.lifecycle_pb = lifecycle_pb2
        self.lifecycle = lifecycle_pb2_grpc.LifecycleStub(channel)
        self.bucket_regions_pb = bucket_regions_pb2
        self.bucket_regions = bucket_regions_pb2_grpc.BucketRegionsStub(channel)
        self.regions_pb = regions_pb2
        self.regions = regions_pb2_grpc.RegionsStub(channel)
        self.repositories_pb = repositories_pb2
        self.repositories = repositories_pb2_grpc.RepositoriesStub(channel)
        self.remotes_pb = remotes_pb2
        self.remotes = remotes_pb2_grpc.RemotesStub(channel)
        self.backups_pb = backups_pb2
        self.backups = backups_pb2_grpc.BackupsStub(channel)
        self.jobs_pb = jobs_pb2
        self.jobs = jobs_pb2_grpc.JobsStub(channel)

    def ask(self, method: Callable[..., Answer], request: object, *, seconds: float = CALL_SECONDS) -> Answer:
        """One unary call that changes nothing. Raises DwError."""
        try:
            return method(request, timeout=seconds)
        except grpc.RpcError as error:
            raise translate(error, changing=False, version=self.version) from error

    def change(self, method: Callable[..., Answer], request: Any, *, seconds: float = CALL_SECONDS) -> Answer:
        """One call that changes something. Raises DwError; OutcomeUnknown when nobody said what became of it; Withheld
        in a dry run.
        """
        withhold(request)
        try:
            return method(request, timeout=seconds)
        except grpc.RpcError as error:
            raise translate(error, changing=True, version=self.version) from error
        except KeyboardInterrupt:
            chosen_output().interrupted(
                "the change may or may not have been made", "look whether it was, then try again"
            )
            raise

    def stream(
        self, method: Callable[..., Iterator[Answer]], request: object, *, seconds: float = STREAM_SECONDS
    ) -> Iterator[Answer]:
        """A call that changes nothing and answers with a stream. Raises DwError while iterating."""
        try:
            yield from method(request, timeout=seconds)
        except grpc.RpcError as error:
            raise translate(error, changing=False, version=self.version) from error

    def refresh_trust(self) -> None:
        """Ask the node whom it trusts now, and trust the same. Without an answer nothing changes."""
        if self.cluster is None:
            return
        with suppress(DwError):
            told = self.ask(self.raft.TellEpoch, self.raft_pb.TellEpochRequest(), seconds=TRUST_SECONDS)
            learn_authorities(self.cluster, told.authorities)


@contextmanager
def connect(context: ClusterContext) -> Iterator[AdminClient]:
    """A client on the first of the cluster's nodes that answers. Raises what `load_papers` does, Unavailable where no
    node answers, and Unauthenticated or InvalidArgument where it is found that none will.
    """
    papers = None
    if context.token is None:
        papers = load_papers(context)
        credentials = grpc.ssl_channel_credentials(
            root_certificates=papers.authority, private_key=papers.key, certificate_chain=papers.certificate
        )
    else:
        credentials = grpc.composite_channel_credentials(
            grpc.ssl_channel_credentials(read_authority(context.authority)),
            grpc.access_token_call_credentials(read_token(context.token)),
        )
    addresses = [n.grpc for n in context.nodes]
    left_behind: list[str] = []
    with closing(Dial(addresses, credentials, channel_options())) as dial:
        for node in dial.answering():
            # A node that holds nothing yet says 0 and is passed over too: another one knows more.
            if context.recovery_epoch and node.epoch < context.recovery_epoch:
                left_behind.append(node.address)
                continue
            learn_authorities(context, node.authorities)
            if warning := mismatch(node.version):
                chosen_output().note(warning)
            yield AdminClient(node.channel, node.address, context, node.version)
            return
    if left_behind:
        raise SafetyRefused(
            "dwctl.only_fenced",
            f"the nodes that answer were left behind by a recovery ({', '.join(left_behind)})",
            hint="what they hold is not what the cluster agreed on since: wipe them, and reach a survivor",
        )
    if papers is None:
        raise Unavailable(
            "dwctl.no_token_listener",
            f"no node of this cluster takes tokens at {', '.join(addresses)}",
            hint="use the address in `[listen] tokens` of a running node, and authority.pem from its identity_dir",
        )
    from dwctl.probe import explain

    raise explain(addresses, papers)


def channel_options() -> list[tuple[str, Any]]:
    return [
        ("grpc.ssl_target_name_override", SERVER_NAME),
        ("grpc.max_receive_message_length", limits.MESSAGE_BYTES_MAX),
        ("grpc.max_send_message_length", limits.MESSAGE_BYTES_MAX),
        ("grpc.initial_reconnect_backoff_ms", 200),
        ("grpc.max_reconnect_backoff_ms", 1000),
        ("grpc.enable_http_proxy", 0),
    ]


def translate(error: grpc.RpcError, *, changing: bool, version: str = "") -> DwError:
    """The DwError the server sent, or what the status alone says. A change that broke off may have taken effect."""
    metadata: Iterable[Any] = error.trailing_metadata() or ()
    for key, value in metadata:
        if key == wire.METADATA_KEY:
            return wire.decode(value)
    status, details = error.code(), error.details() or "no details"
    broken_off = status in {grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE}
    if broken_off and changing:
        return OutcomeUnknown(
            "dwctl.outcome_unknown",
            f"the call broke off, the change may or may not have been made: {details}",
            hint="look whether it was, then try again",
        )
    if status is grpc.StatusCode.DEADLINE_EXCEEDED:
        return DeadlineExceeded("dwctl.deadline", f"no answer in time: {details}", hint="see `dwctl cluster status`")
    if broken_off:
        return Unavailable("dwctl.connection_lost", f"the node went away during the call: {details}", hint="try again")
    if status is grpc.StatusCode.UNIMPLEMENTED:
        return unknown_call(version, details)
    return DwError("dwctl.rpc_failed", f"{status.name}: {details}", hint="the daemon's log says more")
