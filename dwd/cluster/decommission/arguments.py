"""Validates the arguments of node jobs, and encodes the data that a job's plan passes to its steps."""

import json
from collections.abc import Mapping
from dataclasses import asdict

from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id, job_name, parse_hex_id
from dwd.cluster.decommission.core.departure import Departure
from dwd.meta.core.control.job_rows import arguments_of
from dwd.meta.core.control.lookup import resolve_node
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.view import ControlView

NODE, SUCCESSOR = "node", "successor"


@frozen
class Details:
    """The data that a job's plan passes to its steps. Node ids are in hex.

    `dead` means that the node's data is treated as lost and is rebuilt from other nodes.
    """

    node: str
    name: str
    successor: str = ""
    dead: bool = False
    forced: bool = False

    @property
    def node_id(self) -> NodeId:
        return NodeId(parse_hex_id(self.node))

    @property
    def successor_id(self) -> NodeId | None:
        return NodeId(parse_hex_id(self.successor)) if self.successor else None


def decode_details(plan: JobPlan) -> Details:
    return Details(**json.loads(plan.details))


def encode_details(details: Details) -> bytes:
    return json.dumps(asdict(details), sort_keys=True, separators=(",", ":")).encode()


def node_alone(view: ControlView, arguments: Mapping[str, str], *, kind: str, name: str = NODE) -> NodeRow:
    """Looks up the node that the argument `name` refers to, and checks that no other job is working on that node.

    Raises InvalidArgument, NotFound, or Conflict if there is such a job. Repeating the request for the same job is not
    a conflict.
    """
    wanted = arguments.get(name, "")
    if not wanted:
        raise InvalidArgument("node.not_named", f"missing node argument {name!r}")
    node = resolve_node(view.topology(), wanted)
    for job in view.live_jobs():
        if not job.kind.startswith("node.") or (job.kind, job.arguments) == (kind, arguments_of(arguments)):
            continue
        named = {argument.value for argument in job.arguments}
        if {node.name, hex_id(node.node)} & named:
            raise Conflict(
                "node.job_under_way",
                f"{job.kind} of {node.name} is in progress: job {job_name(job.job)}",
                hint=f"run `dwctl job watch {job_name(job.job)}` to wait for it, or cancel it first",
            )
    return node


def require_known_arguments(arguments: Mapping[str, str], *known: str) -> None:
    """Raises InvalidArgument if there is an argument other than NODE and `known`."""
    if unknown := sorted(arguments.keys() - {NODE, *known}):
        hint = f"pass only {' and '.join((NODE, *known))}"
        raise InvalidArgument("job.bad_arguments", f"unknown argument {unknown[0][:64]!r}", hint=hint)


def check_departure(departure: Departure, *, force: bool) -> tuple[str, ...]:
    """Checks that the node may leave, and returns the plan's warnings. Raises SafetyRefused if it may not."""
    if departure.blockers:
        raise SafetyRefused("node.cannot_leave", "; ".join(departure.blockers))
    objections = (*departure.refusals, *departure.shortages)
    if objections and not force:
        raise SafetyRefused("node.unsafe", "; ".join(objections), hint="add nodes or devices first, or pass --force")
    short = ("forced: the remaining devices do not have enough free space",) if departure.shortages else ()
    return (*departure.warnings, *(f"forced: {text}" for text in departure.refusals), *short)
