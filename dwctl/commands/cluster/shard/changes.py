"""dwctl shard split, merge and move: change the metadata shards. Each command starts a job in the cluster."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.commands.cluster.shard.status import ShardArgument
from dwctl.jobs import ForceFirstJobFlags, run_job
from dwctl.output import Output
from dwctl.session import Client
from dwd.base.errors import InvalidArgument, SafetyRefused

app = typer.Typer()


@app.command(epilog="Example: dwctl shard split 1; dwctl shard split 1 --at photos/2026/ --dry-run")
def split(
    client: Client,
    sink: Output,
    flags: ForceFirstJobFlags,
    shard: ShardArgument,
    at: Annotated[str, typer.Option(metavar="BUCKET/KEY", help="The first key of the upper half.")] = "",
) -> None:
    """Split a shard in two while it stays online.

    Splits at the load median, or at the key median if the shard is idle.
    """
    named = _encode_key(at) if at else ""
    key = named or _fetch_load_median(client, sink, shard, force=flags.force)
    arguments = {"shard": str(shard), **({"at": key} if key else {})}
    run_job(client, sink, "shard.split", arguments, flags)


@app.command(epilog="Example: dwctl shard merge 2")
def merge(client: Client, sink: Output, flags: ForceFirstJobFlags, shard: ShardArgument) -> None:
    """Merge a shard with the next one in `dwctl shard list`."""
    run_job(client, sink, "shard.merge", {"shard": str(shard)}, flags)


@app.command(epilog="Example: dwctl shard move 1 --from n1 --to n6; dwctl shard move 1 --from n1")
def move(
    client: Client,
    sink: Output,
    flags: ForceFirstJobFlags,
    shard: ShardArgument,
    source: Annotated[str, typer.Option("--from", metavar="NODE", help="The voter to move the replica from.")],
    target: Annotated[
        str, typer.Option("--to", metavar="NODE", help="The destination; default: the emptiest suitable node.")
    ] = "",
) -> None:
    """Move a shard replica to another node while the shard stays online."""
    arguments = {"shard": str(shard), "from": source, **({"to": target} if target else {})}
    run_job(client, sink, "shard.move", arguments, flags)


def _encode_key(at: str) -> str:
    """Encodes BUCKET/KEY as a hexadecimal shard key. Raises InvalidArgument."""
    bucket, _, key = at.partition("/")
    try:
        encoded = f"{bucket}\0{key}".encode()
    except UnicodeError:
        encoded = b""
    if not bucket or not encoded:
        raise InvalidArgument(
            "shard.bad_key", f"{at[:60]!a} is not a valid key", hint="use the form BUCKET/KEY, such as photos/2026/06"
        )
    return encoded.hex()


def _fetch_load_median(client: Client, sink: Output, shard: int, *, force: bool) -> str:
    """Returns the key that divides the shard's load in half, in hex.

    An empty string means to split by key count instead. If the load is concentrated on a single key, a split
    cannot spread it. The function then raises SafetyRefused, unless `force` is set.
    """
    reply = client.ask(client.shards.ShowShard, client.shards_pb.ShowShardRequest(shard=shard))
    if reply.spread == "single key" and not force:
        hint = "cache that key or spread it over several; or pass --force to split at the median, or --at BUCKET/KEY"
        raise SafetyRefused("shard.single_hot_key", reply.spread_words, hint=hint)
    sink.note(reply.spread_words + ("" if reply.load_median_hex else "; using the key median"))
    return reply.load_median_hex
