"""Starts and stops a development federation: several local clusters (regions) that replicate to each other.

The regions are joined through the ordinary admin API, and every step is idempotent. A relay process forwards all
traffic between the regions, so that faults can be injected.
"""

import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

from dwctl.context import read_cluster, remove_contexts_of, save_current_context
from dwctl.dev import cluster, links, processes
from dwctl.dev.federation_plan import RELAY, FederationPlan, FederationSpec, load_federation, plan_federation
from dwctl.dev.layout import DevFolder, daemon_names, load_plan
from dwctl.files import write_atomically
from dwctl.session import Client, connected
from dwd.base.errors import DwError, OutcomeUnknown, Unavailable
from dwd.base.escaping import quote_for_shell

STEP_SECONDS = 90.0


def start_federation(folder: DevFolder, spec: FederationSpec, report: cluster.Report) -> dict[str, Any]:
    """Starts the federation, or completes an interrupted start, and clears all faults injected into its links.

    The first start waits until the first region's access key has reached every region that stores data. Saves a
    context for each region, and returns the content of the federation's cluster.json.
    """
    known = folder.federation.exists()
    plan = load_federation(folder) if known else plan_federation(folder, spec)
    if known:
        report(f"using the existing federation of {', '.join(plan.regions)} in {folder.root}")
    start_relay(folder)

    def start(name: str) -> None:
        region_folder = folder.region(name)
        cluster.start_planned_nodes(region_folder, load_plan(region_folder), lambda text: report(f"{name}: {text}"))

    with ThreadPoolExecutor(len(plan.regions)) as pool:
        list(pool.map(start, plan.regions))
    if not folder.cluster.exists():  # afterwards, members and keys are the operator's to change
        _join_regions(folder, plan, report)
    document = _write_cluster_file(folder, plan)
    for name in plan.regions:
        if (saved := save_current_context(name, folder.region(name).cluster)) != name:
            report(f"the context of region {name} is {saved}, because another cluster has the context {name}")
    save_current_context(folder.root.resolve().name, folder.cluster)
    return document


def stop_federation(folder: DevFolder) -> tuple[list[str], list[str]]:
    """Stops all daemons and the relay between regions, even if the plan files are damaged.

    Returns the names of all nodes, and the names of the processes that had to be killed.
    """
    region_folders = [DevFolder(root=path.parent) for path in sorted(folder.root.glob(f"*/{folder.plan.name}"))]
    names = [f"{region.root.name}/{name}" for region in region_folders for name in daemon_names(region)]
    killed = processes.stop(folder, names) + processes.stop(folder, [RELAY])
    with suppress(DwError):  # a damaged directory is stopped all the same
        refresh_federation_file(folder)
    for region in (folder, *region_folders):
        remove_contexts_of(region.cluster)
    return names, killed


def start_relay(folder: DevFolder) -> None:
    """Clears all link faults, starts the relay if needed, and waits for it. Raises Unavailable."""
    (folder.node(RELAY) / links.RULES).unlink(missing_ok=True)
    processes.start(folder, RELAY, [sys.executable, "-m", "dwctl.dev.relay", "run"])
    deadline = time.monotonic() + links.ANSWER_SECONDS
    while True:
        time.sleep(processes.POLL_SECONDS)
        try:
            links.fetch_byte_counts(folder)
        except Unavailable:
            if time.monotonic() > deadline:
                raise
        else:
            return


def refresh_federation_file(folder: DevFolder) -> None:
    """Rewrites the federation's cluster.json with the current process IDs.

    Does nothing if the federation has never finished starting.
    """
    if folder.cluster.exists():
        _write_cluster_file(folder, load_federation(folder))


def _write_cluster_file(folder: DevFolder, plan: FederationPlan) -> dict[str, Any]:
    clusters = {
        name: cluster.write_cluster_file(folder.region(name), load_plan(folder.region(name))) for name in plan.regions
    }
    first = plan.regions[0]
    key = cluster.read_key(folder.region(first))
    document = {
        "cluster": folder.root.resolve().name,
        "s3": clusters[first]["s3"],
        "operator": {name: f"{first}/{path}" for name, path in clusters[first]["operator"].items()},
        "nodes": [node for member in clusters.values() for node in member["nodes"]],
        "regions": {
            name: {
                "s3": {**member["s3"], **key},
                "witness": name == plan.witness,
                "context": str(folder.region(name).cluster.resolve()),
            }
            for name, member in clusters.items()
        },
    }
    write_atomically(folder.cluster, json.dumps(document, indent=2) + "\n", mode=0o600)
    return document


def _join_regions(folder: DevFolder, plan: FederationPlan, report: cluster.Report) -> None:
    first, *others = plan.regions
    founder = folder.region(first)
    _retry_step(founder, "creating the federation", partial(_create_federation, founder), report)
    for name in others:
        region = folder.region(name)
        _retry_step(region, "joining", partial(_join, founder, region, witness=name == plan.witness), report)
    key = cluster.read_key(founder)["access_key"]
    for name in plan.regions:
        region = folder.region(name)
        _retry_step(region, "waiting until all regions are ready", partial(_are_all_regions_ready, plan), report)
        if name != plan.witness:
            _retry_step(region, "waiting for the access key", partial(_has_access_key, key), report)


def _retry_step(region: DevFolder, activity: str, attempt: Callable[[Client], bool], report: cluster.Report) -> None:
    """Retries `attempt` in a region until it returns True. Raises permanent errors, or Unavailable on timeout."""
    report(f"{region.root.name}: {activity}")
    deadline, last = time.monotonic() + STEP_SECONDS, ""
    with connected(read_cluster(region.cluster)) as client:
        while time.monotonic() < deadline:
            try:
                if attempt(client):
                    return
            except DwError as error:
                slow = isinstance(error, OutcomeUnknown) or error.code == "federation.endpoint_wrong"
                if not error.retryable and not slow:
                    raise
                last = f": {error.message}"
            time.sleep(cluster.POLL_SECONDS)
    raise Unavailable(
        "dev.not_federated",
        f"{region.root.name} is still {activity} after {STEP_SECONDS:.0f} s{last}",
        hint=f"see `dwctl region list --context {quote_for_shell(region.root)}`, or run the same command again",
    )


def _list_region_names(client: Client) -> set[str]:
    reply = client.ask(client.regions.ListRegions, client.regions_pb.ListRegionsRequest())
    return {region.name for region in reply.regions}


def _are_all_regions_ready(plan: FederationPlan, client: Client) -> bool:
    reply = client.ask(client.regions.ListRegions, client.regions_pb.ListRegionsRequest())
    return {region.name for region in reply.regions if not region.seeding} >= set(plan.regions)


def _list_endpoints(region: DevFolder) -> list[str]:
    return [node.regions for node in load_plan(region).nodes]


def _create_federation(region: DevFolder, client: Client) -> bool:
    name = region.root.name
    if name not in _list_region_names(client):
        client.change(
            client.regions.InitRegion, client.regions_pb.InitRegionRequest(name=name, endpoints=_list_endpoints(region))
        )
    return True


def _join(founder: DevFolder, region: DevFolder, client: Client, *, witness: bool) -> bool:
    name = region.root.name
    if name not in _list_region_names(client):
        with connected(read_cluster(founder.cluster)) as inviter:
            request = inviter.regions_pb.InviteRegionRequest(name=name, witness=witness)
            token = inviter.change(inviter.regions.InviteRegion, request).token
        client.change(
            client.regions.JoinRegion,
            client.regions_pb.JoinRegionRequest(token=token, endpoints=_list_endpoints(region)),
        )
    elif not witness:  # the last attempt may have broken off before it started the job
        client.change(client.jobs.StartJob, client.jobs_pb.StartJobRequest(kind="region.seed"))
    return True


def _has_access_key(key: str, client: Client) -> bool:
    users = client.ask(client.stub.ListUsers, client.pb.ListUsersRequest()).users
    return any(access_key.id == key for user in users for access_key in user.keys)
