"""Plans a development federation: its regions, their ports, and the routes of the relay.

The relay is a process that forwards all traffic between the regions, so that faults can be injected.

    DIR/federation.json   the list of regions; written after the regions' own plans, and before anything starts
    DIR/cluster.json      every node, and each region's S3 endpoints; as a dwctl context, it selects the first region
    DIR/eu/ ... ap/       one ordinary development cluster for each region
    DIR/_relay/           dwd.toml (routes), links.json (the faults injected into links), dwd.log, dwd.pid
"""

import json
import re
from collections.abc import Iterator
from dataclasses import asdict
from itertools import permutations

from dwctl.dev.layout import DevFolder, DevNode, Plan, Supervision, free_ports, write_plan
from dwctl.files import write_atomically
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen

RELAY = "_relay"
"""The name of the relay process, which forwards traffic between regions.

The relay is started and stopped like a node with this name. No region can have this name.
"""
USUAL_NAMES = ("eu", "us", "ap", "sa", "af")
REGIONS_MAX = len(USUAL_NAMES)
LISTENERS = 4
_NAME = re.compile(r"[a-z][a-z0-9-]{0,31}")


@frozen
class FederationSpec:
    """The arguments of `dev up` for a federation. `nodes` applies to each region."""

    regions: tuple[str, ...]
    witness: str = ""
    nodes: int = 1
    profile: str = "auto"
    shards: int = 1
    devices: int = 1
    supervision: Supervision | None = None


@frozen
class FederationPlan:
    """The saved plan of a development federation: its regions and the relay's control port.

    The first region creates the federation, and the others join it.
    """

    regions: tuple[str, ...]
    witness: str
    relay_port: int

    def require_region(self, wanted: str) -> str:
        """Returns the region name in lowercase. Raises NotFound if the federation has no such region."""
        if wanted.lower() not in self.regions:
            raise NotFound(
                "dev.no_such_region", f"region {wanted!r} not found", hint=f"use one of {', '.join(self.regions)}"
            )
        return wanted.lower()


def parse_region_names(text: str, witness: str) -> tuple[str, ...]:
    """Parses --regions into region names, with the witness (the region that votes but stores no data) last.

    Returns an empty tuple for a single cluster. Raises InvalidArgument.
    """
    if text == "1" and not witness:
        return ()
    counted = {str(count): USUAL_NAMES[:count] for count in range(2, REGIONS_MAX + 1)}
    names = counted.get(text) or tuple(name.strip() for name in text.split(","))
    hint = "for example: --regions eu,us,ap --witness ap"
    if not 2 <= len(set(names)) == len(names) <= REGIONS_MAX or not all(map(_NAME.fullmatch, names)):
        raise InvalidArgument(
            "dev.bad_regions",
            f"a federation needs 2 to {REGIONS_MAX} regions with unique names of lowercase letters, digits and hyphens",
            hint=hint,
        )
    if witness and witness not in names:
        raise InvalidArgument("dev.bad_witness", f"the witness {witness!r} is not one of the regions", hint=hint)
    return tuple(sorted(names, key=lambda name: name == witness))


def load_federation(folder: DevFolder) -> FederationPlan:
    """Loads the federation's plan. Raises NotFound if there is none, and InvalidArgument if it is damaged."""
    try:
        document = json.loads(folder.federation.read_text())
        return FederationPlan(
            regions=tuple(document["regions"]), witness=document["witness"], relay_port=document["relay_port"]
        )
    except OSError as error:
        raise NotFound(
            "dev.no_federation",
            f"no development federation in {folder.root}",
            hint="create one with `dwctl dev up --regions eu,us --dir DIR`",
        ) from error
    except (ValueError, KeyError, TypeError) as error:
        raise InvalidArgument(
            "dev.plan_damaged",
            f"cannot read {folder.federation}",
            hint=(
                f"stop its daemons with `dwctl dev down --dir {quote_for_shell(folder.root)}`, "
                "then use another directory"
            ),
        ) from error


def find_cluster_folders(folder: DevFolder) -> dict[str, DevFolder]:
    """Maps each region of a federation to its folder. A single cluster's folder is returned under an empty name."""
    if not folder.federation.exists():
        return {"": folder}
    return {name: folder.region(name) for name in load_federation(folder).regions}


def plan_federation(folder: DevFolder, spec: FederationSpec) -> FederationPlan:
    """Chooses all ports at once, and writes the regions' plans, the relay's routes and the federation's plan.

    Raises InvalidArgument if the folder already contains a cluster.
    """
    taken = [folder.plan, *(folder.region(name).operator for name in spec.regions)]
    if existing := next((path for path in taken if path.exists()), None):
        raise InvalidArgument(
            "dev.is_cluster", f"{existing.parent} already contains a cluster", hint="pass another --dir"
        )
    count = len(spec.regions)
    ports = iter(free_ports(count * spec.nodes * (LISTENERS + count - 1) + 1, supervised=spec.supervision is not None))
    plan = FederationPlan(regions=spec.regions, witness=spec.witness, relay_port=next(ports))
    nodes = {name: tuple(_plan_node(n + 1, ports) for n in range(spec.nodes)) for name in spec.regions}
    proxies: dict[str, list[str]] = {name: [] for name in spec.regions}
    lines = ["# Written by dwctl dev up: the routes of the relay between regions.", f"port = {plan.relay_port}"]
    for source, target in permutations(spec.regions, 2):
        for node in nodes[target]:
            port = next(ports)
            proxies[source].append(f"{target}=127.0.0.1:{port}")
            lines += ["", "[[route]]", f'source = "{source}"', f'target = "{target}"', f"port = {port}"]
            lines.append(f"node_port = {node.regions.rpartition(':')[2]}")
    for name in spec.regions:
        folder.region(name).root.mkdir(parents=True, exist_ok=True)
        region_plan = Plan(
            cluster=name,
            profile=spec.profile,
            nodes=nodes[name],
            shards=spec.shards,
            devices=spec.devices,
            region=name,
            proxies=tuple(proxies[name]),
            supervision=spec.supervision,
        )
        write_plan(folder.region(name), region_plan)
    folder.node(RELAY).mkdir(exist_ok=True)
    write_atomically(folder.config(RELAY), "\n".join(lines) + "\n")
    write_atomically(folder.federation, json.dumps(asdict(plan), indent=2) + "\n")
    return plan


def _plan_node(number: int, ports: Iterator[int]) -> DevNode:
    grpc, s3, admin, regions = (f"127.0.0.1:{next(ports)}" for _ in range(LISTENERS))
    return DevNode(name=f"n{number}", zone=f"z{number}", grpc=grpc, s3=s3, admin=admin, regions=regions)
