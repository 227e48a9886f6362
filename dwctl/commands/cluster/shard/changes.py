"""dwctl shard split, merge and move. Each starts a job."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.commands.cluster.shard.status import ShardArgument
from dwctl.jobs import DryRunFlag, ForceFlag, WaitFlag, run_job
from dwctl.session import ContextOption, JsonFlag, YesFlag, admin, output
from dwd.base.errors import InvalidArgument, SafetyRefused

if TYPE_CHECKING:
    from dwctl.client import AdminClient

app = typer.Typer()


@app.command(epilog="Example: dwctl shard split 1; dwctl shard split 1 --at photos/2026/ --dry-run")
def split(
    shard: ShardArgument,
    at: Annotated[str, typer.Option(metavar="BUCKET/KEY", help="The first key of the right half.")] = "",
    force: ForceFlag = False,
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Split a shard in two while it serves: at the median of its load, or of its keys when it has no load."""
    named = _key_hex(at) if at else ""
    with admin(context) as client:
        key = named or _load_median(client, shard, force=force, as_json=as_json)
        arguments = {"shard": str(shard), **({"at": key} if key else {})}
        run_job(client, "shard.split", arguments, dry_run=dry_run, yes=yes, wait=wait, force=force, as_json=as_json)


@app.command(epilog="Example: dwctl shard merge 2")
def merge(
    shard: ShardArgument,
    force: ForceFlag = False,
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Merge a shard with the one that follows it in `dwctl shard list`."""
    with admin(context) as client:
        arguments = {"shard": str(shard)}
        run_job(client, "shard.merge", arguments, dry_run=dry_run, yes=yes, wait=wait, force=force, as_json=as_json)


@app.command(epilog="Example: dwctl shard move 1 --from n1 --to n6; dwctl shard move 1 --from n1")
def move(
    shard: ShardArgument,
    source: Annotated[str, typer.Option("--from", metavar="NODE", help="The voter that gives up its replica.")],
    target: Annotated[str, typer.Option("--to", metavar="NODE", help="Default: the emptiest node that fits.")] = "",
    force: ForceFlag = False,
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Move one replica of a shard to another node while the shard serves."""
    with admin(context) as client:
        arguments = {"shard": str(shard), "from": source, **({"to": target} if target else {})}
        run_job(client, "shard.move", arguments, dry_run=dry_run, yes=yes, wait=wait, force=force, as_json=as_json)


def _key_hex(at: str) -> str:
    """Raises InvalidArgument."""
    bucket, _, key = at.partition("/")
    try:
        encoded = f"{bucket}\0{key}".encode()
    except UnicodeError:
        encoded = b""
    if not bucket or not encoded:
        raise InvalidArgument("shard.bad_key", f"{at[:60]!a} names no key", hint="write it like photos/2026/06")
    return encoded.hex()


def _load_median(client: AdminClient, shard: int, *, force: bool, as_json: bool) -> str:
    """Returns the load median in hex, or nothing to use the key median. Raises SafetyRefused for a single hot key."""
    found = client.ask(client.shards.ShowShard, client.shards_pb.ShowShardRequest(shard=shard))
    if found.spread == "single key" and not force:
        hint = "cache that key, or spread it over several; --force splits at the key median, --at where you say"
        raise SafetyRefused("shard.single_hot_key", found.spread_words, hint=hint)
    output(as_json).note(found.spread_words + ("" if found.load_median_hex else "; the key median is taken"))
    return found.load_median_hex
