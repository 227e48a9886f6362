"""Checks that the nodes reach each other, and agree on time, version and settings."""

from collections import defaultdict
from collections.abc import Iterator

from dwd.base.units import format_duration, join_first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.raft.core.clocks import OFF_MS, RIGHT_MS

LOG_LEVEL = "telemetry.log_level"


@check(
    "node-down",
    "A node is down",
    "Its data and Raft votes are unavailable, so the cluster tolerates one fewer failure.",
    Source.STATUS,
)
def node_down(facts: Facts) -> Iterator[DoctorFinding]:
    for node in facts.nodes:
        if not node.up:
            make_finding, expected = (advice, "; the node is in maintenance") if node.in_maintenance else (warning, "")
            yield make_finding(
                node.name, f"{facts.asked} gets no response from {node.address}{expected}", f"dwctl why {node.name}"
            )


@check(
    "failed-over",
    "A running node is still failed over",
    "The node serves no clients and leads no groups, so the other nodes carry its load.",
    Source.STATUS,
)
def failed_over(facts: Facts) -> Iterator[DoctorFinding]:
    for node in facts.nodes:
        if node.up and node.failed_over and not node.in_maintenance:
            yield advice(
                node.name, "the node is up but has not been failed back", f"dwctl failover node {node.name} --return"
            )


@check(
    "unreachable-node",
    "A running node is unreachable from another node",
    "Writes go to other devices, and elections may never complete.",
    Source.MACHINES,
)
def unreachable_node(facts: Facts) -> Iterator[DoctorFinding]:
    running = {node.name: node.address for node in facts.nodes if node.up}
    for machine in facts.machines:
        for peer, error in machine.unreached.items():
            if peer in running:
                host, _, port = running[peer].rpartition(":")
                command = f"nc -vz {host.strip('[]')} {port} # on {machine.node}; open the port"
                yield critical(machine.node, f"cannot reach {peer} at {running[peer]}: {error}", command)


@check(
    "broken-link",
    "Traffic between two nodes is relayed through a third",
    "The traffic is slower and adds load to the relay node. If the relay fails, the two nodes may be partitioned.",
    Source.MACHINES,
)
def broken_link(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        for peer, via in machine.detours.items():
            if via:
                yield warning(machine.node, f"can reach {peer} only through {via}", "dwctl node links")


@check(
    "wrong-mtu",
    "Large packets between two nodes are dropped",
    "The nodes fall back to small packets, which is slower. Clients and other programs on that link hang.",
    Source.MACHINES,
)
def wrong_mtu(facts: Facts) -> Iterator[DoctorFinding]:
    hosts = {node.name: node.address.rpartition(":")[0].strip("[]") for node in facts.nodes}
    for machine in facts.machines:
        for peer, via in machine.detours.items():
            if not via:
                command = f"tracepath {hosts.get(peer, peer)} # on {machine.node}; lower its MTU to the path MTU"
                yield warning(machine.node, f"only small packets complete the round trip to {peer}", command)


@check(
    "unreachable-port",
    "A client port is not accepting connections",
    "Clients, health probes and scrapers that use this port fail.",
    Source.PORTS,
)
def unreachable_port(facts: Facts) -> Iterator[DoctorFinding]:
    running = {node.name for node in facts.nodes if node.up}
    for port in facts.closed_ports:
        if port.node in running:
            evidence = f"{facts.asked} cannot connect to the {port.listener} port {port.address}: {port.error}"
            yield warning(port.node, evidence, f"dwctl config show {port.node} # check [listen], then the firewall")


@check(
    "clock",
    "A node has clock skew",
    f"Above {OFF_MS:.0f} ms, the node cannot lead any group. Above 15 minutes, it rejects S3 signatures.",
    Source.STATUS,
)
def clock(facts: Facts) -> Iterator[DoctorFinding]:
    for node in facts.nodes:
        skew_seconds = abs(node.clock_offset_seconds)
        if skew_seconds * 1000 > RIGHT_MS:
            make_finding = critical if skew_seconds * 1000 > OFF_MS else warning
            direction = "ahead of" if node.clock_offset_seconds > 0 else "behind"
            evidence = f"the clock is {format_duration(skew_seconds)} {direction} the other nodes"
            yield make_finding(node.name, evidence, f"timedatectl set-ntp true # on {node.name}")


@check(
    "settings-differ",
    "A setting differs between nodes",
    "The cluster's behavior depends on which node is the leader or serves the request.",
    Source.MACHINES,
)
def settings_differ(facts: Facts) -> Iterator[DoctorFinding]:
    for key in sorted({key for machine in facts.machines for key in machine.settings} - {LOG_LEVEL}):
        values = {machine.node: machine.settings[key] or '""' for machine in facts.machines if key in machine.settings}
        if spread := describe_differences(values):
            yield warning(key, spread, f"dwctl settings explain {key} # set it in the cluster, not in dwd.toml")
    s3 = ((machine.node, each) for machine in facts.machines for each in machine.listeners if each.name == "s3")
    if spread := describe_differences({node: "TLS" if each.encrypted else "no TLS" for node, each in s3}):
        yield warning("S3", spread, "dwctl certificate set CHAIN KEY")


@check(
    "settings-drift",
    "A node overrides a cluster setting",
    "The node keeps the value of its dwd.toml or environment, whatever `dwctl settings set` says.",
    Source.MACHINES,
)
def settings_drift(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        if machine.drift:
            command = f"dwctl config show {machine.node} --changed # remove these values there, and restart it"
            yield warning(machine.node, f"overrides {join_first_few(machine.drift)}", command)


@check(
    "debug-log",
    "Debug logging is enabled on a node",
    "Debug logging takes CPU time from requests and fills the disk.",
    Source.MACHINES,
)
def debug_log(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        if machine.settings.get(LOG_LEVEL) == "debug":
            command = f'dwctl config show {machine.node} # set it to "info", and restart'
            yield advice(machine.node, f'{LOG_LEVEL} is "debug"', command)


def describe_differences(values: dict[str, str]) -> str:
    """Describes which nodes have which value, most common first. Returns "" if all agree."""
    holders: dict[str, list[str]] = defaultdict(list)
    for node, value in values.items():
        holders[value].append(node)
    if len(holders) < 2:
        return ""
    ranked = sorted(holders.items(), key=lambda pair: -len(pair[1]))
    return "; ".join(f"{value} on {join_first_few(nodes)}" for value, nodes in ranked)


CHECKS = (
    node_down,
    failed_over,
    unreachable_node,
    broken_link,
    wrong_mtu,
    unreachable_port,
    clock,
    settings_differ,
    settings_drift,
    debug_log,
)
