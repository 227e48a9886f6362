"""Brings a development federation up and down, by the calls that an operator makes. Every step may be repeated."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

from dwctl.context import forget, read_cluster, remember
from dwctl.dev import cluster, links, processes
from dwctl.dev.federation_plan import RELAY, FederationPlan, FederationSpec, load_federation, plan_federation
from dwctl.dev.layout import DevFolder, daemon_names, load_plan
from dwctl.files import write_whole
from dwctl.session import Client, connected
from dwd.base.errors import DwError, OutcomeUnknown, Unavailable
from dwd.base.escaping import shell_word

STEP_SECONDS = 90.0


def up(folder: DevFolder, spec: FederationSpec, report: cluster.Report) -> dict[str, Any]:
    """Starts or finishes the federation, with all links healed. Returns cluster.json once the first region's access
    key is known in every region that stores objects.
    """
    known = folder.federation.exists()
    plan = load_federation(folder) if known else plan_federation(folder, spec)
    if known:
        report(f"using the existing federation of {', '.join(plan.regions)} in {folder.root}")
    start_relay(folder)

    def start(name: str) -> None:
        place = folder.region(name)
        cluster.bring_up(place, load_plan(place), lambda text: report(f"{name}: {text}"))

    with ThreadPoolExecutor(len(plan.regions)) as pool:
        list(pool.map(start, plan.regions))
    if not folder.cluster.exists():  # afterwards, members and keys are the operator's to change
        _federate(folder, plan, report)
    document = _write(folder, plan)
    remember(folder.root.resolve().name, folder.cluster)
    return document


def down(folder: DevFolder) -> tuple[list[str], list[str]]:
    """Stops all daemons and the relay, whatever state the plans are in. Returns the names of all nodes, and of those
    that had to be killed.
    """
    places = [DevFolder(root=path.parent) for path in sorted(folder.root.glob(f"*/{folder.plan.name}"))]
    names = [f"{place.root.name}/{name}" for place in places for name in daemon_names(place)]
    killed = processes.stop(folder, names) + processes.stop(folder, [RELAY])
    with suppress(DwError):  # a damaged directory is stopped all the same
        write_federation(folder)
    for place in (folder, *places):
        forget(place.cluster)
    return names, killed


def start_relay(folder: DevFolder) -> None:
    """Starts the relay unless it runs, with every link healed, and waits for it. Raises Unavailable."""
    (folder.node(RELAY) / links.RULES).unlink(missing_ok=True)
    processes.start(folder, RELAY, [sys.executable, "-m", "dwctl.dev.relay", "run"])
    deadline = time.monotonic() + links.ANSWER_SECONDS
    while True:
        time.sleep(processes.POLL_SECONDS)
        try:
            links.carried(folder)
        except Unavailable:
            if time.monotonic() > deadline:
                raise
        else:
            return


def write_federation(folder: DevFolder) -> None:
    """Brings cluster.json up to date with the processes, if the federation was ever complete."""
    if folder.cluster.exists():
        _write(folder, load_federation(folder))


def _write(folder: DevFolder, plan: FederationPlan) -> dict[str, Any]:
    each = {name: cluster.write_cluster(folder.region(name), load_plan(folder.region(name))) for name in plan.regions}
    first = plan.regions[0]
    key = cluster.read_key(folder.region(first))
    document = {
        "cluster": folder.root.resolve().name,
        "s3": each[first]["s3"],
        "operator": {name: f"{first}/{path}" for name, path in each[first]["operator"].items()},
        "nodes": [node for member in each.values() for node in member["nodes"]],
        "regions": {
            name: {
                "s3": {**member["s3"], **key},
                "witness": name == plan.witness,
                "context": str(folder.region(name).cluster.resolve()),
            }
            for name, member in each.items()
        },
    }
    write_whole(folder.cluster, json.dumps(document, indent=2) + "\n", mode=0o600)
    return document


def _federate(folder: DevFolder, plan: FederationPlan, report: cluster.Report) -> None:
    first, *others = plan.regions
    founder = folder.region(first)
    _reach(founder, "creating the federation", partial(_found, founder), report)
    for name in others:
        place = folder.region(name)
        _reach(place, "joining", partial(_join, founder, place, witness=name == plan.witness), report)
    key = cluster.read_key(founder)["access_key"]
    for name in plan.regions:
        place = folder.region(name)
        _reach(place, "waiting until all regions are ready", partial(_all_ready, plan), report)
        if name != plan.witness:
            _reach(place, "waiting for the access key", partial(_knows_key, key), report)


def _reach(place: DevFolder, what: str, attempt: Callable[[Client], bool], report: cluster.Report) -> None:
    """Repeats `attempt` in a region until it says yes. Raises what will not pass, or Unavailable when time is up."""
    report(f"{place.root.name}: {what}")
    deadline, last = time.monotonic() + STEP_SECONDS, ""
    with connected(read_cluster(place.cluster)) as client:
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
        f"{place.root.name} is still {what} after {STEP_SECONDS:.0f} s{last}",
        hint=f"see `dwctl region list --context {shell_word(place.root)}`, or run the same command again",
    )


def _members(client: Client) -> set[str]:
    found = client.ask(client.regions.ListRegions, client.regions_pb.ListRegionsRequest())
    return {region.name for region in found.regions}


def _all_ready(plan: FederationPlan, client: Client) -> bool:
    found = client.ask(client.regions.ListRegions, client.regions_pb.ListRegionsRequest())
    return {region.name for region in found.regions if not region.seeding} >= set(plan.regions)


def _endpoints(place: DevFolder) -> list[str]:
    return [node.regions for node in load_plan(place).nodes]


def _found(place: DevFolder, client: Client) -> bool:
    name = place.root.name
    if name not in _members(client):
        client.change(
            client.regions.InitRegion, client.regions_pb.InitRegionRequest(name=name, endpoints=_endpoints(place))
        )
    return True


def _join(founder: DevFolder, place: DevFolder, client: Client, *, witness: bool) -> bool:
    name = place.root.name
    if name not in _members(client):
        with connected(read_cluster(founder.cluster)) as inviter:
            request = inviter.regions_pb.InviteRegionRequest(name=name, witness=witness)
            token = inviter.change(inviter.regions.InviteRegion, request).token
        client.change(
            client.regions.JoinRegion, client.regions_pb.JoinRegionRequest(token=token, endpoints=_endpoints(place))
        )
    elif not witness:  # the last attempt may have broken off before it started the job
        client.change(client.jobs.StartJob, client.jobs_pb.StartJobRequest(kind="region.seed"))
    return True


def _knows_key(key: str, client: Client) -> bool:
    users = client.ask(client.stub.ListUsers, client.pb.ListUsersRequest()).users
    return any(found.id == key for user in users for found in user.keys)
