"""Selects the cluster that a command connects to.

`--context` takes precedence, then the variable `DWCTL_CLUSTER`, then the current context.

A context is a cluster.json file with node addresses and the path of the operator's certificate. Each named context is a
file `NAME.json` under `$XDG_CONFIG_HOME/dwctl/contexts` that points to a cluster.json. The file `current`, next to that
directory, names the current context. `dwctl context use` and `dwctl dev up` write it.
"""

import json
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from dwctl.files import write_atomically
from dwctl.invocation import current_invocation
from dwd.base.client_variables import CONTEXT_VARIABLE
from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.rescue_hint import ISSUE_COMMAND
from dwd.base.store_names import format_store_name
from dwd.base.user_files import read_text


@frozen
class NodeEntry:
    """One element of `nodes` in cluster.json."""

    id: str
    name: str
    grpc: str
    s3: str
    admin: str
    data_dir: str


@frozen
class ClusterContext:
    """A parsed cluster.json."""

    path: Path
    nodes: tuple[NodeEntry, ...]
    authority: Path
    certificate: Path
    key: Path
    document: Mapping[str, Any]
    token: Path | None = None
    """The token file, if this context authenticates with a token instead of a certificate and key."""

    @property
    def recovery_epoch(self) -> int:
        """The highest recovery epoch that dwctl has seen for this cluster.

        The epoch increases when the cluster is recovered from a lost quorum. Nodes with a lower epoch were excluded by
        such a recovery.
        """
        return int(self.document.get("recovery_epoch", 0))

    @property
    def store_name(self) -> str:
        """The cluster's name and region, as a node last reported them."""
        return format_store_name(str(self.document.get("cluster", "")), str(self.document.get("cluster_region", "")))

    def find_first_node(self, now_ms: int) -> str:
        """Returns the address of the node to try before all others, or an empty string.

        `dwd operator-issue` names its own node while there is no quorum, because no other accepts the certificate yet.
        """
        match self.document.get("first_node"):
            case {"grpc": str(address), "until_unix_ms": int(until_ms)} if now_ms < until_ms:
                return address
            case _:
                return ""

    def with_addresses_first(self, addresses: Iterable[str]) -> ClusterContext:
        """Returns a copy of this context that tries `addresses` first."""
        entries = [NodeEntry(id="", name=address, grpc=address, s3="", admin="", data_dir="") for address in addresses]
        return replace(self, nodes=(*entries, *self.nodes))


def config_home() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "dwctl"


def state_home() -> Path:
    """Returns the directory for state that dwctl keeps between runs."""
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state") / "dwctl"


def find_cluster(chosen: str | None) -> ClusterContext:
    """Loads the cluster selected by `--context` (a name or a path), the environment, or the current context."""
    wanted = chosen or os.environ.get(CONTEXT_VARIABLE) or _read_current_name()
    if not wanted:
        raise NotFound(
            "context.none",
            "no cluster is selected",
            hint=(
                "run `dwctl context use DIR` with the operator directory from `dwd init`, `dwctl dev up` to "
                "create a test cluster, or `dwctl context list` to see the known contexts; if that directory is "
                f"lost, run `{ISSUE_COMMAND}` as root on a node"
            ),
        )
    return read_cluster(resolve_cluster_file(wanted))


def describe_context_override() -> str:
    """Returns a warning if the environment selects something other than the current context, or else ""."""
    wanted, current = os.environ.get(CONTEXT_VARIABLE), _read_current_name()
    if not wanted or not current:
        return ""
    with suppress(DwError, OSError):
        if find_cluster(wanted).path.samefile(find_cluster(current).path):
            return ""
    return (
        f"warning: {CONTEXT_VARIABLE} overrides context {current}, so commands still go to {wanted}\n"
        f"  next: unset {CONTEXT_VARIABLE}"
    )


def resolve_cluster_file(wanted: str) -> Path:
    """Returns the cluster.json path for a file, a directory or a context name. Raises NotFound."""
    path = Path(wanted)
    if path.is_dir():
        path /= "cluster.json"
    if path.is_file():
        return path
    named = config_home() / "contexts" / f"{wanted}.json"
    if "/" not in wanted and named.is_file():
        return _read_cluster_path(named)
    raise NotFound(
        "context.not_found",
        f"no context or cluster.json found at {wanted!r}",
        hint="run `dwctl context list` to see the contexts",
    )


def read_cluster(path: Path) -> ClusterContext:
    """Parses a cluster.json. Raises NotFound if it is unreadable, and InvalidArgument if it is malformed."""
    try:
        document = json.loads(read_text(path))
        if "regions" in document:  # a development federation stands for its first region
            return read_cluster(path.parent / document["nodes"][0]["region"] / path.name)
        operator = document["operator"]
        nodes = tuple(
            NodeEntry(
                id=n["id"],
                name=n.get("name", n["id"]),
                grpc=str(n["grpc"]),
                s3=n.get("s3", ""),
                admin=n.get("admin", ""),
                data_dir=n.get("data_dir", ""),
            )
            for n in document["nodes"]
        )
        base = path.parent
        if "token" in operator:
            operator = {"certificate": "", "key": "", **operator}
        return ClusterContext(
            path=path,
            nodes=nodes,
            authority=base / operator["authority"],
            certificate=base / operator["certificate"],
            key=base / operator["key"],
            document=document,
            token=base / operator["token"] if "token" in operator else None,
        )
    except OSError as error:
        raise NotFound(
            "context.unreadable",
            f"cannot read {path}: {error.strerror}",
            hint="run `dwctl context list` to see the contexts",
        ) from error
    except (ValueError, LookupError, TypeError, RecursionError) as error:
        raise InvalidArgument(
            "context.malformed",
            f"{path} is not a valid cluster.json: {type(error).__name__} {error}",
            hint="use a cluster.json created by `dwd init` or `dwctl dev up`",
        ) from error


def save_discovered_nodes(
    context: ClusterContext, found: Iterable[NodeEntry], *, recovery_epoch: int = 0, connected: str = ""
) -> bool:
    """Saves new nodes, changed addresses and a newer `ClusterContext.recovery_epoch` to cluster.json.

    Nothing is removed from the file. The address `connected` stays too: it works, and the advertised one may not.

    The addresses let dwctl reach the cluster when the original nodes are down. The epoch lets dwctl skip nodes that a
    recovery from quorum loss has excluded. Returns False if nothing changed or the file cannot be updated now.
    """
    if context.token is not None:
        found = ()  # nodes report only addresses that require client certificates
    rows = {row["id"]: dict(row) for row in context.document["nodes"]}
    if not current_invocation().may_save_context or "" in rows:  # `dev up` is still writing a file with an empty ID
        return False
    for node in found:
        known = rows.setdefault(node.id, {"id": node.id, "data_dir": ""})
        grpc = "" if known.get("grpc") == connected else node.grpc
        fields = {"name": node.name, "grpc": grpc, "s3": node.s3, "admin": node.admin}
        known.update({name: value for name, value in fields.items() if value})
    epoch = max(context.recovery_epoch, recovery_epoch)
    if list(rows.values()) == context.document["nodes"] and epoch == context.recovery_epoch:
        return False
    known_epoch = {"recovery_epoch": epoch} if epoch else {}
    content = json.dumps({**context.document, "nodes": list(rows.values()), **known_epoch}, indent=2) + "\n"
    try:
        write_atomically(context.path, content, mode=0o600)
    except OSError:
        return False
    return True


def save_store_name(context: ClusterContext, cluster: str, region: str) -> ClusterContext:
    """Saves a changed name or region to cluster.json if it can be written, and returns the updated context."""
    if format_store_name(cluster, region) == context.store_name:
        return context
    names = {"cluster": cluster, "cluster_region": region}
    with suppress(OSError, DwError):
        document = read_cluster(context.path).document
        is_complete = all(row["id"] for row in document["nodes"])  # otherwise `dev up` is still writing the file
        if is_complete and current_invocation().may_save_context:
            write_atomically(context.path, json.dumps({**document, **names}, indent=2) + "\n", mode=0o600)
    return replace(context, document={**context.document, **names})


def read_store_name(chosen: str | None) -> str:
    """Returns the name and region of the store that `find_cluster` selects, or "" if that fails."""
    try:
        return find_cluster(chosen).store_name
    except DwError:
        return ""


def save_current_context(name: str, cluster: Path) -> str:
    """Saves `cluster` as the current context and returns its name.

    Appends a number to `name` if another existing cluster already uses it.
    """
    home = config_home()
    name = _choose_free_name(name, cluster)
    try:
        (home / "contexts").mkdir(parents=True, exist_ok=True)
        write_atomically(home / "contexts" / f"{name}.json", json.dumps({"cluster": str(cluster.resolve())}) + "\n")
        write_atomically(home / "current", name + "\n")
    except OSError as error:
        raise DwError(
            "context.unwritable",
            f"cannot write to {home}: {error.strerror}",
            hint=(
                f"set XDG_CONFIG_HOME to a writable directory, or use --context or {CONTEXT_VARIABLE} with each command"
            ),
        ) from error
    return name


def _choose_free_name(name: str, cluster: Path) -> str:
    wanted, number = name, 2
    while not _is_name_available(wanted, cluster):
        wanted, number = f"{name}-{number}", number + 1
    return wanted


def _is_name_available(name: str, cluster: Path) -> bool:
    try:
        target = _read_cluster_path(config_home() / "contexts" / f"{name}.json")
    except InvalidArgument:
        return True
    return target == cluster.resolve() or not target.exists()


def remove_contexts_of(cluster: Path) -> None:
    """Removes the contexts that point at `cluster`."""
    for file in _list_context_files():
        try:
            matches = _read_cluster_path(file) == cluster.resolve()
        except InvalidArgument:
            continue  # damaged, but it may belong to another cluster
        if matches:
            remove_context(file.stem)


def remove_context(name: str) -> None:
    """Removes a context. If it was the current context, none is selected afterward."""
    home = config_home()
    (home / "contexts" / f"{name}.json").unlink(missing_ok=True)
    if _read_current_name() == name:
        (home / "current").unlink(missing_ok=True)


def list_contexts() -> dict[str, tuple[str, bool]]:
    """Maps each context name to its cluster.json path and whether it is current."""
    current = _read_current_name()
    return {file.stem: (str(_read_cluster_path(file)), file.stem == current) for file in _list_context_files()}


def _list_context_files() -> list[Path]:
    return sorted((config_home() / "contexts").glob("*.json"))


def _read_current_name() -> str:
    try:
        return read_text(config_home() / "current").strip()
    except OSError:
        return ""


def _read_cluster_path(file: Path) -> Path:
    """Returns the cluster.json path stored in a context file. Raises InvalidArgument if the file is damaged."""
    try:
        return Path(json.loads(read_text(file))["cluster"])
    except (OSError, ValueError, KeyError, TypeError, RecursionError) as error:
        raise InvalidArgument(
            "context.damaged",
            f"{file} does not point to a cluster",
            hint="delete the file, then run `dwctl context use CLUSTER.JSON`",
        ) from error
