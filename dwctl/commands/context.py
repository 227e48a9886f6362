"""dwctl context: manages contexts, which are the saved addresses and credentials of clusters.

Commands connect to the cluster of the current context by default.
"""

import json
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from dwctl import context as contexts
from dwctl.context import ClusterContext, read_cluster
from dwctl.credentials import now_unix_ms, read_authority, read_credentials
from dwctl.files import convert_file_errors, write_atomically
from dwctl.output import Output
from dwctl.session import ContextOption, admin, cluster_status, connected
from dwctl.tables import format_utc, table
from dwctl.trust import replace_trusted_cas
from dwd.base.errors import AlreadyExists, DwError, NotFound, StorageFailed
from dwd.base.units import DAY_SECONDS, counted, format_time_left, natural_sort_key
from dwd.base.user_files import STANDARD_INPUT, read_secret
lazy from dwd.pb.admin.v1.operators_pb2 import WhoAmIReply

app = typer.Typer(no_args_is_help=True)


@app.command("list", epilog="Example: dwctl context list")
def list_(sink: Output) -> None:
    """List the saved contexts."""
    known = contexts.list_contexts()
    stores = {name: contexts.read_store_name(path) for name, (path, _) in known.items()}
    rows = ((name, "yes" if current else "-", path, stores[name] or "-") for name, (path, current) in known.items())
    sink.table(
        table("contexts", ("name", "current", "cluster", "store"), rows),
        {"contexts": [{"name": n, "cluster": p, "current": c, "store": stores[n]} for n, (p, c) in known.items()]},
    )
    warn_of_override()


@app.command(epilog="Example: dwctl context use /var/lib/dwd/operator --name prod")
def use(
    sink: Output,
    cluster: Annotated[str, typer.Argument(help="A cluster.json, its directory, or a context name.")],
    name: Annotated[str, typer.Option(help="Name for the context; default: the cluster's name and region.")] = "",
) -> None:
    """Set the current context."""
    path = contexts.resolve_cluster_file(cluster)
    loaded = contexts.read_cluster(path)
    cluster_name = "-".join(filter(None, (str(loaded.document.get(key, "")) for key in ("cluster", "cluster_region"))))
    chosen = name or (
        cluster_name if cluster_name and Path(cluster_name).name == cluster_name else path.resolve().parent.name
    )
    chosen = contexts.save_current_context(chosen, path)
    sink.print_result({"context": chosen, "cluster": str(path.resolve())}, f"switched to context {chosen} ({path})")
    warn_of_override()


@app.command(epilog="Example: dwctl context login 10.0.0.7:7401 --authority authority.pem --out prod")
def login(
    sink: Output,
    address: Annotated[list[str], typer.Argument(help="HOST:PORT of a node's token listener (listen.tokens).")],
    authority: Annotated[Path, typer.Option(help="The CA file authority.pem from a node's identity_dir.")],
    out: Annotated[Path, typer.Option(help="Directory in which to save the context, including the token secret.")],
) -> None:
    """Log in to a cluster with a token instead of a certificate. The secret is read from standard input."""
    with convert_file_errors("standard input", code="context.no_token"):
        secret = (
            typer.prompt("Secret", hide_input=True, err=True) if sys.stdin.isatty() else read_secret(STANDARD_INPUT)
        )
    who = log_in(address, authority, secret, out)
    chosen = contexts.save_current_context(out.resolve().name, out / "cluster.json")
    sink.print_result(
        {"context": chosen, "token": who.name, "role": who.role},
        f"switched to context {chosen} with role {who.role}; the token expires at {format_utc(who.ends_unix_ms)}",
    )
    warn_of_override()


@app.command(epilog="Example: dwctl context forget lab")
def forget(sink: Output, name: Annotated[str, typer.Argument(help="Context name from `dwctl context list`.")]) -> None:
    """Remove a saved context. The cluster is not affected."""
    if name not in contexts.list_contexts():
        raise NotFound("context.not_found", f"context {name!r} not found", hint="run `dwctl context list`")
    contexts.remove_context(name)
    sink.print_result({"forgotten": name}, f"removed context {name}")


@app.command(epilog="Example: dwctl context find 10.0.0.7:7400")
def find(
    sink: Output,
    address: Annotated[list[str], typer.Argument(help="HOST:PORT of the gRPC listener of any reachable node.")],
    context: ContextOption = None,
) -> None:
    """Rediscover the cluster's nodes from one address. Use this when the addresses of all nodes have changed."""
    with admin(context, at=address) as client:
        nodes = sorted(cluster_status(client).nodes, key=lambda node: natural_sort_key(node.name))
    sink.print_result(
        {"nodes": [{"id": node.id, "name": node.name, "grpc": node.grpc} for node in nodes]},
        f"found {counted(len(nodes), 'node')}: " + ", ".join(f"{node.name} at {node.grpc}" for node in nodes),
    )


@app.command(epilog="Example: dwctl context trust /tmp/authority.pem")
def trust(
    sink: Output,
    file: Annotated[Path, typer.Argument(help="The CA file authority.pem from a node's identity_dir.")],
    context: ContextOption = None,
) -> None:
    """Trust the certificate authorities in FILE. Use this if dwctl missed a rotation of the cluster's CA."""
    cluster = contexts.find_cluster(context)
    count = replace_trusted_cas(cluster, file)
    named = "certificate authority is" if count == 1 else "certificate authorities are"
    sink.print_result({"trusted": count, "file": str(cluster.authority)}, f"{count} {named} now trusted")


@app.command(epilog="Example: dwctl context show")
def show(sink: Output, context: ContextOption = None) -> None:
    """Show the current cluster, operator, role and certificate expiry."""
    cluster = contexts.find_cluster(context)
    if cluster.token is not None:
        _show_token(sink, cluster)
        return
    credentials = read_credentials(cluster)
    role, error = _fetch_role(cluster)
    cluster = read_cluster(cluster.path)  # the node may have reported another name
    left = credentials.seconds_left(now_unix_ms())
    document = {
        "cluster": str(cluster.document.get("cluster", "")),
        "region": str(cluster.document.get("cluster_region", "")),
        "cluster_id": credentials.cluster_id,
        "path": str(cluster.path),
        "operator": credentials.name,
        "role": role,
        "ends_unix_ms": credentials.ends_unix_ms,
        "days_left": round(left / DAY_SECONDS, 2),
        "nodes": [node.grpc for node in cluster.nodes],
        "trouble": error.message if error is not None else "",
    }
    until = (
        f"until {format_utc(credentials.ends_unix_ms)}" if left > 0 else f"since {format_utc(credentials.ends_unix_ms)}"
    )
    human = (
        f"cluster      {cluster.store_name} ({credentials.cluster_id})\ncontext      "
        f"{cluster.path}\noperator     {credentials.name}\nrole         "
        f"{role or 'unknown (no node reported it)'}\ncertificate  {format_time_left(left)}, {until}\nnodes        "
        f"{', '.join(node.grpc for node in cluster.nodes)}"
    )
    sink.print_result(document, human)
    if error is not None:
        raise error


def warn_of_override() -> None:
    """Warns if DWCTL_CLUSTER selects a different cluster than the current context.

    The warning goes to stderr even with machine-readable output, because scripts can also change the wrong cluster.
    """
    if warning := contexts.describe_context_override():
        Output().note(warning)


def log_in(addresses: Sequence[str], authority: Path, word: str, folder: Path) -> WhoAmIReply:
    """Checks the token secret `word` with the cluster, and then saves a context in `folder`. Raises DwError."""
    if (folder / "cluster.json").exists() and read_cluster(folder / "cluster.json").token is None:
        raise AlreadyExists(
            "context.exists", f"{folder} already contains an operator context", hint="pass a new directory to --out"
        )
    document = {
        "nodes": [{"id": address, "grpc": address} for address in addresses],
        "operator": {"authority": "authority.pem", "token": "token"},
    }
    files = {
        "authority.pem": read_authority(authority).decode(),
        "token": word,
        "cluster.json": json.dumps(document, indent=2) + "\n",
    }
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
            for name, content in files.items():
                write_atomically(Path(scratch, name), content, mode=0o600)
            who = fetch_own_identity(read_cluster(Path(scratch, "cluster.json")))
            folder.mkdir(mode=0o700, exist_ok=True)
            for name in files:
                Path(scratch, name).replace(folder / name)
    except OSError as error:
        raise StorageFailed(
            "context.unwritable", f"cannot write {folder}: {error.strerror}", hint="pass a writable directory to --out"
        ) from error
    return who


def fetch_own_identity(cluster: ClusterContext) -> WhoAmIReply:
    with connected(cluster) as client:
        return client.ask(client.operators.WhoAmI, client.operators_pb.WhoAmIRequest())


def _show_token(sink: Output, cluster: contexts.ClusterContext) -> None:
    who, nodes = fetch_own_identity(cluster), [node.grpc for node in cluster.nodes]
    document = {"cluster_id": who.cluster_id, "path": str(cluster.path), "token": who.name, "role": who.role}
    sink.print_result(
        {**document, "ends_unix_ms": who.ends_unix_ms, "nodes": nodes},
        f"cluster      {who.cluster_id}\n"
        f"context      {cluster.path}\n"
        f"token        {who.name}, until {format_utc(who.ends_unix_ms)}\n"
        f"role         {who.role}\n"
        f"nodes        {', '.join(nodes)}",
    )


def _fetch_role(cluster: contexts.ClusterContext) -> tuple[str | None, DwError | None]:
    """Returns the caller's role according to the cluster, or None and the error."""
    try:
        reply = fetch_own_identity(cluster)
    except DwError as error:
        return None, error
    return reply.role, None
