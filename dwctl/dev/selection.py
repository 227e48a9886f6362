"""Selects the directory and the daemons that a `dwctl dev` command applies to."""

from pathlib import Path
from typing import Annotated

import typer

from dwctl.context import find_cluster
from dwctl.dev.cluster import select_node
from dwctl.dev.federation_plan import load_federation
from dwctl.dev.layout import DevFolder, Plan, load_plan
from dwd.base.frozen import frozen

DirOption = Annotated[
    Path | None, typer.Option("--dir", help="Cluster directory; default: the directory of the current context.")
]


@frozen
class Chosen:
    """The selected daemons of one cluster, with a label for messages."""

    folder: DevFolder
    plan: Plan
    names: list[str]
    label: str


def find_dev_folder(chosen: Path | None, context: str | None) -> DevFolder:
    """Returns the folder `chosen` (the --dir option) if it is given.

    Otherwise returns the folder of the cluster that the dwctl context selects. If that cluster is a region, returns the
    folder of its federation instead.
    """
    if chosen is not None:
        return DevFolder(root=chosen)
    root = find_cluster(context).path.parent
    parent = DevFolder(root=root.resolve().parent)
    return parent if parent.federation.exists() else DevFolder(root=root)


def select_daemons(folder: DevFolder, wanted: str) -> Chosen:
    """Selects the daemons that `wanted` names. Raises NotFound.

    In a single cluster, `wanted` is a node ("n2"). In a federation, it is a whole region ("us") or one node ("us/n2").
    """
    if not folder.federation.exists():
        plan = load_plan(folder)
        name = select_node(folder, plan, wanted).name
        return Chosen(folder=folder, plan=plan, names=[name], label=name)
    region, slash, node = wanted.partition("/")
    region_folder = folder.region(load_federation(folder).require_region(region))
    plan = load_plan(region_folder)
    names = [select_node(region_folder, plan, node).name] if slash else [each.name for each in plan.nodes]
    return Chosen(folder=region_folder, plan=plan, names=names, label=f"{region}/{names[0]}" if slash else region)
