"""Collects the parts of a node that the admin API and the features (plugins) work with."""

from collections.abc import Iterator
from contextlib import AsyncExitStack
from datetime import timedelta
from functools import partial

from dwd.api.admin.tokens import role_of_bearer
from dwd.base.version import VERSION
from dwd.features.context import FeatureContext
from dwd.features.trash.disks import LocalDisks
from dwd.meta.core.control.rows import Role
from dwd.net.pki.peers import Peer, PeerKind
from dwd.node.background import Background
from dwd.node.gateway_workers.daemon.pool import WorkerPool
from dwd.node.installation import describe_installation, s3_listener
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.node.processes.supervisor import summarize_child_processes
from dwd.node.serving.readiness import build_health_checks
from dwd.node.serving.shutdown import GracefulShutdown
from dwd.runtime.config.sections import Section
from dwd.runtime.disks import find_file_system_id
from dwd.runtime.loop_lag import LoopLag


def build_feature_context(
    background: Background, worker_pool: WorkerPool, lag: LoopLag, shutdown: GracefulShutdown, stack: AsyncExitStack
) -> FeatureContext:
    node_context, network, metadata = background.node_context, background.network, background.metadata
    return FeatureContext(
        node=node_context.identity.node_id,
        cluster=node_context.identity.cluster_id,
        version=VERSION,
        clock=node_context.clock,
        started=node_context.started,
        host=metadata.host,
        meta=metadata.client,
        objects=background.objects,
        blocks=background.reports,
        healing=background.healing,
        topology=background.topology,
        scrub=background.storage.host.scrub,
        latencies=background.store.latencies,
        depots=background.tiers,
        remotes=background.remotes,
        regions=background.regions.context,
        shards=background.shards,
        survival=background.survival,
        jobs=background.jobs,
        channels=network.channels,
        routes=network.routes,
        workers=background.workers,
        gateway_workers=worker_pool.status,
        child_processes=summarize_child_processes,
        keyring=lambda: node_context.keyring,
        loop_lag=lag.seconds,
        s3=partial(s3_listener, node_context.running),
        settings=node_context.running.describe,
        recovery=metadata.recovery,
        certificate=network.certificate.get_status,
        role_of=partial(_resolve_role, network, metadata),
        operator_life=timedelta(minutes=node_context.settings.identity.operator_certificate_minutes),
        finder=background.finder,
        known_nodes=lambda: (node_context.identity.node_id, *network.membership.addresses()),
        note_event=metadata.trail.note,
        node_name=node_context.settings.node.name,
        rng=node_context.rng,
        files=node_context.files,
        vfs=node_context.vfs,
        paths=node_context.paths,
        device_paths=node_context.device_paths,
        middleware=node_context.middleware,
        health=build_health_checks(node_context.identity.node_id, network, metadata, background),
        tasks=background.tasks,
        stack=stack,
        drain_seconds=shutdown.seconds_left,
        components={type(part): part for part in _list_components(background)},
    )


def _list_components(background: Background) -> Iterator[object]:
    """Yields the components that features can look up with `FeatureContext.get`.

    The `listeners` module later adds the S3 server, its credentials, and the addresses.
    """
    node, metadata = background.node_context, background.metadata
    yield from (section for _, section in node.settings if isinstance(section, Section))
    yield from (node.identity, node.running, node.descriptors, node.ports.alert_rules, describe_installation(node))
    yield from (metadata.databases, metadata.audit, metadata.trail_parts, background.network.server)
    yield from (background.store, background.router, background.purges, background.remotes)
    yield from (background.runner, background.failover, background.object_context)
    yield from (node, background.storage.monitor, background.copy.status)
    if (disk := background.metadata_disk) is not None:
        file_system = find_file_system_id(node.paths.data)
        yield LocalDisks(devices=background.storage.fragments, metadata=disk, metadata_file_system=file_system)


def _resolve_role(network: Network, metadata: Metadata, peer: Peer) -> Role:
    """Returns the role of an operator with a certificate or a token. Raises PermissionDenied."""
    if peer.kind is PeerKind.BEARER:
        return role_of_bearer(metadata.client.view, peer)
    return network.membership.role_of(peer)
