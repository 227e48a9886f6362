"""dwctl profile: lists and explains redundancy profiles, which are replication or erasure-coding schemes.

It also shows or sets the cluster's customer tier, such as individual or enterprise.
"""

from collections.abc import Iterator
from typing import Annotated

import typer

from dwctl.commands.cluster.settings.changes import TIER_SETTING
from dwctl.commands.cluster.settings.shortcuts import fetch_setting, set_settings
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, table
from dwd.base.units import counted, format_bytes
lazy from dwd.pb.admin.v1 import profiles_pb2

DOMAINS_MAX = 1_000_000

app = typer.Typer(no_args_is_help=True)

TierOption = Annotated[
    str,
    typer.Option(help="Customer tier: individual, smb, enterprise, high-stakes, hyperscale (default: the cluster's)."),
]
CriticalityOption = Annotated[str, typer.Option(help="Impact of losing the data: low, normal, high or critical.")]


@app.command("list", epilog="Example: dwctl profile list")
def list_(client: Client, sink: Output) -> None:
    """List profiles with their overhead and fault tolerance.

    Also shows whether this cluster is large enough for each profile.
    """
    reply = client.ask(client.profiles.ListProfiles, client.profiles_pb.ListProfilesRequest())
    columns = (
        "name",
        Column(name="stored as", rank=2),
        Column(name="kind", rank=1),
        Column(name="overhead", is_number=True),
        Column(name="survives", is_number=True),
        Column(name="devices", is_number=True),
        "here",
    )
    rows = (
        (
            p.name,
            p.scheme,
            p.kind,
            f"{p.overhead:.2f}",
            f"{p.survives}",
            f"{p.devices_min}",
            p.missing or "fits",
        )
        for p in reply.profiles
    )
    sink.table(table("profiles", columns, rows), as_document(reply))
    if not sink.as_json:
        sink.note(
            f"{reply.cluster}; tier {reply.tier}; default profile {reply.default_profile}\nalso available: "
            "any rs-K-M (K up to 20, M up to 6), raid6-K, raidz3-K, and auto (see `dwctl profile explain`)"
        )


@app.command(epilog="Example: dwctl profile explain auto --tier enterprise")
def explain(
    client: Client,
    sink: Output,
    what: Annotated[str, typer.Argument(help="A bucket or a profile; default: auto.")] = "",
    tier: TierOption = "",
    criticality: CriticalityOption = "",
    devices: Annotated[
        int, typer.Option(min=0, max=DOMAINS_MAX, help="Simulate a cluster with this many devices.")
    ] = 0,
    nodes: Annotated[int, typer.Option(min=0, max=DOMAINS_MAX, help="Simulate a cluster with this many nodes.")] = 0,
    zones: Annotated[int, typer.Option(min=0, max=DOMAINS_MAX, help="Simulate a cluster with this many zones.")] = 0,
) -> None:
    """Explain how a bucket's data is stored, why, and at what overhead. Works for this cluster or a simulated one."""
    request = client.profiles_pb.ExplainProfileRequest(
        what=what, tier=tier, criticality=criticality, devices=devices, nodes=nodes, zones=zones
    )
    explanation = client.ask(client.profiles.ExplainProfile, request)
    sink.print_result(as_document(explanation), "\n".join(explanation_lines(explanation)))


@app.command("tier", epilog="Example: dwctl profile tier; dwctl profile tier enterprise")
def tier_(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="The new tier. Omit it to show the current tier.")] = "",
    yes: YesFlag = False,
) -> None:
    """Show or set the cluster's customer tier. Same as `dwctl cluster tier show` and `dwctl cluster tier set`."""
    before = after = fetch_setting(client, TIER_SETTING)
    if name:
        set_settings(client, sink, {TIER_SETTING: name}, question=f"Change the tier to {name}?", yes=yes)
        after = fetch_setting(client, TIER_SETTING)
    reply = client.profiles_pb.SetTierReply(tier=after, changed=after != before)
    sink.print_result(as_document(reply), f"tier {reply.tier}" + (" is now in effect" if reply.changed else ""))


def _describe_survival(found: profiles_pb2.ProfileExplanation) -> str:
    if not found.survives_devices:
        return "no loss: there is only one copy of the data"
    devices = f"the loss of {counted(found.survives_devices, 'device')}"
    if not found.survives_nodes:
        return f"{devices}, but not of a node"
    zones = f", or {found.survives_zones} of {counted(found.zones, 'zone')}" if found.zones > 1 else ""
    return f"{devices}, or {counted(found.survives_nodes, 'node')}{zones}"


def explanation_lines(found: profiles_pb2.ProfileExplanation) -> Iterator[str]:
    """Yields a human-readable explanation of the profile."""
    stored = found.stored_as
    who = f"bucket {found.bucket}: {found.profile}" if found.bucket else found.profile
    yield f"{who} is stored as {found.meanwhile or stored.scheme} on {found.cluster}"
    yield from (f"  {reason}" for reason in found.reasons)
    if stored.missing:
        until = f"; until then, data is written as {found.meanwhile} and upgraded later" if found.meanwhile else ""
        yield f"  {stored.name} {stored.missing}{until}"
    small = f"; blocks smaller than {format_bytes(found.small_bytes)} use {found.small_as}"
    if found.small_as == stored.scheme:
        small = ""
    then = f" as {stored.scheme}" if found.meanwhile else ""
    yield f"overhead  {stored.overhead:.2f} raw bytes per byte stored{then}{small}"
    yield f"survives  {_describe_survival(found)}"
    yield f"needs     {counted(stored.devices_min, 'device')}"
    if found.stand_ins:
        yield f"alternate {', '.join(found.stand_ins)} while too few devices are up, with the same fault tolerance"
    weaker = [name for name in found.fallbacks if name not in found.stand_ins]
    if weaker:
        yield f"fallback  {', '.join(weaker)}" + ("" if found.allow_fallback else " (if the bucket allows it)")
