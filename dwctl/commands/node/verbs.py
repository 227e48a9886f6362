"""dwctl node: lists nodes, issues join tokens, and restarts, drains, replaces or removes nodes."""

import shlex
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Annotated

import typer

from dwctl.commands.node import node_maintenance
from dwctl.jobs import ForceLastJobFlags, JobFlags, run_job
from dwctl.output import Output
from dwctl.session import Client, as_document, cluster_status
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import Conflict, InvalidArgument, Unavailable
from dwd.base.exits import Exit
from dwd.base.short_ids import resolve_id_prefix
from dwd.base.units import format_bytes, format_duration, natural_sort_key
lazy from dwd.pb.admin.v1 import admin_pb2, diagnosis_pb2

app = typer.Typer(no_args_is_help=True)
app.add_typer(node_maintenance.app)

GROUPS_NAMED_MAX = 12
RESTART_SECONDS, POLL_SECONDS = 180.0, 0.5
NodeArgument = Annotated[str, typer.Argument(metavar="NODE", help="Node name or ID.")]
MinutesOption = Annotated[int, typer.Option(min=1, max=1_440, help="Minutes until the token expires.")]


@app.command("list", epilog="Example: dwctl node list")
def list_(client: Client, sink: Output) -> None:
    """List nodes with their location and health."""
    nodes = cluster_status(client).nodes
    columns = (
        "name",
        Column(name="id", is_id=True),
        Column(name="state", is_state=True),
        Column(name="standing", is_state=True),
        Column(name="zone", rank=2),
        Column(name="grpc", rank=3),
        Column(name="s3", rank=1),
        Column(name="memory", rank=4, is_number=True),
        Column(name="uptime", rank=2, is_number=True),
        Column(name="version", rank=0 if len({n.version for n in nodes if n.version}) > 1 else 3),
    )
    rows = (
        (
            n.name,
            n.id,
            f"{n.state}, full" if n.full else n.state,
            _describe_administrative_state(n) or "-",
            n.zone or "-",
            n.grpc,
            n.s3,
            format_bytes(n.memory_bytes + n.child_memory_bytes) if n.memory_bytes else "-",
            format_duration(n.uptime_seconds) if n.uptime_seconds else "-",
            n.version or "-",
        )
        for n in sorted(nodes, key=lambda n: natural_sort_key(n.name))
    )
    sink.table(table("nodes", columns, rows), {"nodes": [as_document(n) for n in nodes]})


@app.command(epilog="Example: dwctl node show n2")
def show(client: Client, sink: Output, node: NodeArgument) -> None:
    """Show a node's health, devices and Raft groups."""
    status = cluster_status(client)
    names = {info.id: info.name for info in status.nodes}
    wanted = {name: node_id for node_id, name in names.items()}.get(node)
    wanted = wanted or resolve_id_prefix(node, names, what="node", see="dwctl node list")
    (shown,) = (info for info in status.nodes if info.id == wanted)
    devices = [device for device in status.devices if device.node == wanted]
    groups = [group for group in status.groups if any(member.node == wanted for member in group.members)]
    document = as_document(shown) | {
        "devices": [as_document(device) for device in devices],
        "groups": [group.group for group in groups],
        "leads": [group.group for group in groups if group.leader == wanted],
    }
    sink.print_result(document, "\n".join(_describe_node(shown, devices, groups)))


@app.command(epilog="Example: dwctl node links")
def links(client: Client, sink: Output) -> None:
    """Test connectivity between nodes.

    Each link is direct, indirect through a third node, limited to small packets, or unreachable. Exits 1 unless all
    are direct.
    """
    reply = client.ask(client.diagnosis.ShowLinks, client.diagnosis_pb.ShowLinksRequest())

    def format_peers(node: diagnosis_pb2.NodeLinks, state: str) -> str:
        names = (f"{link.to} via {link.via}" if link.via else link.to for link in node.links if link.state == state)
        return ", ".join(names) or "-"

    states = ("direct", "indirect", "small-packets", "unreachable")
    rows = ((node.node, *(format_peers(node, state) for state in states), node.error or "-") for node in reply.nodes)
    sink.table(table("nodes", ("from", *states, "error"), rows), as_document(reply))
    if any(node.error or any(link.state != "direct" for link in node.links) for node in reply.nodes):
        raise typer.Exit(Exit.FAILED)


def _describe_administrative_state(node: admin_pb2.NodeInfo) -> str:
    """Describes the node's administrative state. "active" appears only if nothing else applies."""
    lines = [node.standing] if node.standing != "active" else []
    lines += ["failed over"] if node.failed_over else []
    lines += ["maintenance"] if node.maintenance_until_unix_ms else []
    return ", ".join(filter(None, lines)) or node.standing


def _describe_maintenance(node: admin_pb2.NodeInfo) -> str:
    if not node.maintenance_until_unix_ms:
        return ""
    reason = f": {node.maintenance_reason}" if node.maintenance_reason else ""
    return f"in maintenance until {format_utc(node.maintenance_until_unix_ms)}{reason}"


def _describe_node(
    node: admin_pb2.NodeInfo, devices: list[admin_pb2.DeviceInfo], groups: list[admin_pb2.GroupInfo]
) -> Iterator[str]:
    yield f"{node.name}  {node.id}  {node.state}{', ' + _describe_administrative_state(node) if node.standing else ''}"
    place = [f"{what} {value}" for what, value in (("zone", node.zone), ("rack", node.rack)) if value]
    led = [str(group.group) for group in groups if group.leader == node.id]
    facts = (
        ("location", ", ".join(place)),
        ("away", _describe_maintenance(node)),
        ("grpc", node.grpc),
        ("s3", node.s3),
        ("admin", node.admin),
        ("version", node.version),
        ("uptime", format_duration(node.uptime_seconds) if node.uptime_seconds else ""),
        ("memory", format_bytes(node.memory_bytes + node.child_memory_bytes) if node.memory_bytes else ""),
        ("clock", f"{node.clock_offset_seconds:+.3f} s, so it does not lead any group" if node.clock_off else ""),
        ("log disk", "slow, so it transfers leadership to other nodes" if node.disk_slow else ""),
        ("groups", f"{len(groups)}, leads {', '.join(led[:GROUPS_NAMED_MAX]) if led else 'none'}"),
    )
    yield from (f"{name:<9} {value}" for name, value in facts if value)
    for device in devices:
        used = f", {format_bytes(device.used_bytes)} used" if device.used_bytes else ""
        yield f"device    {device.id}  {device.state}  {device.path}{used}"


@app.command("join-token", epilog="Example: dwctl node join-token --minutes 30")
def join_token(
    client: Client,
    sink: Output,
    minutes: MinutesOption = 60,
) -> None:
    """Create a join token for one new node. Run `dwd join TOKEN` on that node."""
    reply = client.change(client.stub.CreateJoinToken, client.pb.CreateJoinTokenRequest(minutes=minutes))
    sink.print_result(as_document(reply), reply.token)
    sink.note(
        f"valid for one node until {format_utc(reply.expires_unix_ms)}\nnext, on the new node: dwd join TOKEN "
        "--config FILE, then dwd run --config FILE"
    )


@app.command("open", epilog="Example: dwctl node open 10.0.0.1")
def open_(
    client: Client,
    sink: Output,
    address: Annotated[str, typer.Argument(help="The name or address at which other machines reach this one.")],
) -> None:
    """Let other nodes and regions reach a store of one node. The node restarts."""
    began = time.monotonic()
    reply = client.change(client.stub.OpenNode, client.pb.OpenNodeRequest(address=address))
    while reply.restarts and not _has_restarted(client, reply.address, began):
        if time.monotonic() - began > RESTART_SECONDS:
            raise Unavailable("node.not_back", "the node has not returned from its restart", hint="read its log")
        time.sleep(POLL_SECONDS)
    text = f"other machines reach this node at {reply.address}; they need the ports {', '.join(map(str, reply.ports))}"
    sink.print_result(as_document(reply), f"{text}\nnext: dwctl node invite DIR")


def _has_restarted(client: Client, address: str, since: float) -> bool:
    with suppress(Unavailable):
        nodes = cluster_status(client).nodes
        return any(node.grpc == address and 0 < node.uptime_seconds < time.monotonic() - since for node in nodes)
    return False


@app.command(epilog="Example: dwctl node invite /srv/disk1 /srv/disk2")
def invite(
    client: Client,
    sink: Output,
    directories: Annotated[
        list[str] | None, typer.Argument(help="One directory for each disk. Without any, the Debian package joins.")
    ] = None,
    image: Annotated[str, typer.Option(help="Join in a container of this image.")] = "",
    nodes: Annotated[int, typer.Option(min=1, max=20, help="Print a command for each of this many machines.")] = 1,
    minutes: MinutesOption = 60,
) -> None:
    """Print the one command that joins a machine or container, and starts it."""
    if not all(path.startswith("/") for path in directories or ()) or (image and not directories):
        hint = "for example: dwctl node invite /srv/disk1"
        raise InvalidArgument("dwctl.directories", "give an absolute path for each disk of the new node", hint=hint)
    model = next((node for node in cluster_status(client).nodes if not _is_loopback(node.grpc)), None)
    if model is None:
        hint = "first run `dwctl node open ADDRESS`, with the address at which they reach this one"
        raise Conflict("node.not_open", "other machines cannot reach this store", hint=hint)
    _require_shared_certificate(client)
    request = client.pb.CreateJoinTokenRequest(minutes=minutes)
    replies = [client.change(client.stub.CreateJoinToken, request) for _ in range(nodes)]
    s3 = model.s3 if _is_loopback(model.s3) else f":{model.s3.rpartition(':')[2]}"
    commands = [_format_join_command(reply.token, directories or [], image, s3) for reply in replies]
    invitations = [as_document(reply) | {"command": line} for reply, line in zip(replies, commands, strict=True)]
    sink.print_result({"invitations": invitations}, "\n\n".join(commands))
    sink.note(f"each command joins one machine; run it there before {format_utc(replies[0].expires_unix_ms)}")


def _require_shared_certificate(client: Client) -> None:
    """Raises Conflict if S3 serves TLS only from a node's own files, because a new node would refuse its clients."""
    rows = client.ask(client.stub.ListSettings, client.pb.ListSettingsRequest()).settings
    files = {row.key: row.value for row in rows if row.section == "tls" and not row.is_default}
    if "s3_certificate" not in files:
        return
    stored = client.ask(client.settings.ListTlsCertificates, client.settings_pb.ListTlsCertificatesRequest())
    if not any(each.in_use for each in stored.certificates):
        command = shlex.join(("dwctl", "certificate", "set", files["s3_certificate"], files.get("s3_key", "KEY")))
        message = "S3's certificate is in this node's files, so a new node would refuse clients that use TLS"
        raise Conflict("node.certificate_not_shared", message, hint=f"first run `{command}`")


def _is_loopback(address: str) -> bool:
    return address.startswith(("127.", "[::1]:", "localhost:"))


def _format_join_command(token: str, directories: list[str], image: str, s3: str) -> str:
    if not directories:
        join = shlex.join(("dwd", "join", "--config", "/etc/dwd/dwd.toml", "--s3", s3, token))
        return f"{join} && systemctl enable --now dwd"
    program = ["dwd"]
    if image:
        program = ["docker", "run", "--detach", "--name", "dwd", "--network", "host", "--restart", "unless-stopped"]
        program += ("--stop-timeout", "60", *(f"--volume={path}:{path}" for path in directories), image)
    return shlex.join((*program, "server", *directories, "--address", s3, "--join", token))


@app.command(epilog="Example: dwctl node restart --pending; dwctl node restart n2")
def restart(
    client: Client,
    sink: Output,
    flags: ForceLastJobFlags,
    nodes: Annotated[list[str] | None, typer.Argument(metavar="[NODE]...", help="Node names or IDs.")] = None,
    pending: Annotated[bool, typer.Option("--pending", help="Restart the nodes that have settings to apply.")] = False,
) -> None:
    """Restart nodes one at a time, each only while that is safe. A node that does not return stops the job."""
    if bool(nodes) == pending:
        raise InvalidArgument("dwctl.nodes", "name the nodes, or pass --pending", hint="see `dwctl status`")
    run_job(client, sink, "node.restart", {"nodes": ",".join(nodes)} if nodes else {}, flags)


@app.command(epilog="Example: dwctl node drain n2 --dry-run")
def drain(client: Client, sink: Output, flags: ForceLastJobFlags, node: NodeArgument) -> None:
    """Move a node's Raft replicas and data to other nodes. It keeps serving clients. Cancel the job to undo."""
    run_job(client, sink, "node.drain", {"node": node}, flags)


@app.command(epilog="Example: dwctl node undrain n2")
def undrain(client: Client, sink: Output, flags: JobFlags, node: NodeArgument) -> None:
    """Return a drained node to service, so that it receives replicas and data again."""
    run_job(client, sink, "node.undrain", {"node": node}, flags)


@app.command(epilog="Example: dwctl node replace n2 n7")
def replace(
    client: Client,
    sink: Output,
    flags: ForceLastJobFlags,
    old: Annotated[str, typer.Argument(metavar="OLD", help="Name or ID of the node to remove. It may be up or dead.")],
    new: Annotated[str, typer.Argument(metavar="NEW", help="Name or ID of the replacement node.")],
) -> None:
    """Replace a node with a new one, then remove the old node. If the old node is dead, its data is rebuilt."""
    run_job(client, sink, "node.replace", {"node": old, "successor": new}, flags, destroys=old)


@app.command(epilog="Example: dwctl node remove n2")
def remove(client: Client, sink: Output, flags: ForceLastJobFlags, node: NodeArgument) -> None:
    """Remove a drained or permanently dead node. Its certificate is no longer accepted."""
    run_job(client, sink, "node.remove", {"node": node}, flags, destroys=node)
