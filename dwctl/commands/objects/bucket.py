"""dwctl bucket: create, list, show, set-profile, delete."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.commands.blocks.profile import CriticalityOption, TierOption, explanation_lines
from dwctl.commands.cluster import bucket_survive
from dwctl.commands.cluster.settings.changes import node_lines
from dwctl.commands.objects import bucket_rules, transfer
from dwctl.compression import CompressionOption, compression_name, parse_compression
from dwctl.jobs import DryRunFlag, PaceOption, WaitFlag, run_job
from dwctl.output import confirm
from dwctl.quotas import add_quota, ask_bucket_quota, quota_words
from dwctl.session import ContextOption, JsonFlag, YesFlag, admin, as_document, output
from dwctl.tables import Column, table
from dwctl.text import when
from dwctl.views.redundancy import ask_redundancy, redundancy_document, redundancy_lines
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.units import format_bytes

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import admin_pb2, lifecycle_pb2

app = typer.Typer(no_args_is_help=True)
app.add_typer(bucket_rules.app)
app.add_typer(bucket_survive.app)
EncryptionOption = Annotated[
    str, typer.Option(help="Encrypt what is stored: on, off; default as the cluster has it (`dwctl keyring`).")
]
NamedKeyOption = Annotated[str, typer.Option(help="Encrypt under this key of `dwctl keyring list`.")]
NameArgument = Annotated[str, typer.Argument(help="The bucket's name.")]


@app.command(epilog="Example: dwctl bucket create photos --profile rs-4-2")
def create(
    name: NameArgument,
    profile: Annotated[str, typer.Option(help="How its data survives losses: rs-4-2, replica-3, auto ...")] = "",
    owner: Annotated[str, typer.Option(help="The user who owns it; default: the first administrator.")] = "",
    tier: TierOption = "",
    criticality: CriticalityOption = "",
    allow_fallback: Annotated[
        bool, typer.Option("--allow-fallback", help="Rather a weaker profile for a while than refuse a write.")
    ] = False,
    compression: CompressionOption = "",
    encryption: EncryptionOption = "",
    named_key: NamedKeyOption = "",
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Create a bucket."""
    with admin(context) as client:
        request = client.pb.CreateBucketRequest(
            name=name,
            profile=profile,
            owner=owner,
            tier=tier,
            criticality=criticality,
            allow_fallback=allow_fallback,
            compression=parse_compression(compression) if compression else None,
            encryption=encryption,
            named_key=named_key,
        )
        made = client.change(client.stub.CreateBucket, request)
    output(as_json).value(
        as_document(made),
        f"created bucket {made.name} (profile {_profile(made)}, owner {made.owner})\n"
        f"next: dwctl object put {made.name} KEY FILE",
    )


@app.command("list", epilog="Example: dwctl bucket list --json")
def list_(context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """List all buckets with what they hold."""
    with admin(context) as client:
        found = client.ask(client.stub.ListBuckets, client.pb.ListBucketsRequest()).buckets
    columns = (
        "name",
        Column(name="owner", rank=1),
        "profile",
        Column(name="objects", is_number=True),
        Column(name="size", is_number=True),
        Column(name="created", rank=2),
    )
    rows = (
        (b.name, b.owner, _profile(b), f"{b.objects:,}", format_bytes(b.bytes), when(b.created_unix_ms)) for b in found
    )
    output(as_json).table(table("buckets", columns, rows), {"buckets": [as_document(b) for b in found]})


@app.command(epilog="Example: dwctl bucket show photos")
def show(name: NameArgument, context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """Show a bucket: what it holds, how its data is stored and why."""
    with admin(context) as client:
        buckets = client.ask(client.stub.ListBuckets, client.pb.ListBucketsRequest()).buckets
        found = next((b for b in buckets if b.name == name), None)
        if found is None:
            raise NotFound("objects.no_such_bucket", f"there is no bucket {name}", hint="see `dwctl bucket list`")
        request = client.profiles_pb.ExplainProfileRequest(what=name, is_bucket=True)
        why = client.ask(client.profiles.ExplainProfile, request)
        held = ask_redundancy(client, name)
        goal = bucket_survive.ask_goal(client, name) if found.survival_goal else None
        limit = ask_bucket_quota(client, name)
        federal = ask_bucket_quota(client, name, all_regions=True) if limit and limit.also_over_all_regions else None
    lines = [
        f"bucket {found.name} of {found.owner}, created {when(found.created_unix_ms)}",
        f"{found.objects:,} objects, {format_bytes(found.bytes)}",
        *_quota("quota", limit),
        *_quota("quota over all regions", federal),
        *_at_rest(found),
        *explanation_lines(why),
        *(redundancy_lines(held) if held is not None else ()),
        *([f"goal      {goal.goal}, {bucket_survive.goal_words(goal)}"] if goal else ()),
    ]
    holding = None if held is None else redundancy_document(held)
    document = {
        **as_document(found),
        "explanation": as_document(why),
        "holding": holding,
        "survival": None if goal is None else as_document(goal),
        "quota": None if limit is None else as_document(limit),
        "quota_all_regions": None if federal is None else as_document(federal),
    }
    output(as_json).value(document, "\n".join(lines))


@app.command("set", epilog="Example: dwctl bucket set photos --compression zstd:3")
def set_(
    name: NameArgument,
    compression: CompressionOption = "",
    encryption: EncryptionOption = "",
    named_key: NamedKeyOption = "",
    audit: Annotated[
        str,
        typer.Option(
            help="Record access to its objects in the audit trail: off, writes, all, or strict, which also refuses "
            "what cannot be recorded."
        ),
    ] = "",
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Change how objects stored from now on lie at rest, or which access to objects is recorded."""
    if bool(audit) == bool(compression or encryption or named_key):
        message = "--audit is set by itself" if audit else "nothing to set"
        raise InvalidArgument(
            "bucket.nothing_to_set", message, hint="say --compression or --encryption, or else --audit"
        )
    with admin(context) as client:
        if audit:
            wish = client.settings_pb.SettingWish(name="audit.objects", value=audit, bucket=name)
            done = client.change(
                client.settings.ChangeSettings, client.settings_pb.SettingsChangeRequest(wishes=[wish])
            )
            output(as_json).value(
                as_document(done), "\n".join((f"bucket {name}: audit {audit}", *node_lines(done.pending)))
            )
            return
        request = client.keys_pb.SetBucketAtRestRequest(
            name=name,
            compression=parse_compression(compression) if compression else None,
            encryption=encryption,
            named_key=named_key,
        )
        found = client.change(client.keys.SetBucketAtRest, request)
    key = f" under key {found.named_key}" if found.named_key else ""
    output(as_json).value(
        as_document(found),
        f"bucket {name}: encryption {found.encryption}{key}, compression {compression_name(found.compression)}",
    )


@app.command("set-profile", epilog="Example: dwctl bucket set-profile photos rs-6-3 --dry-run")
def set_profile(
    name: NameArgument,
    profile: Annotated[str, typer.Argument(help="How its data is to survive losses: rs-6-3, replica-3, auto ...")],
    tier: TierOption = "",
    criticality: CriticalityOption = "",
    allow_fallback: Annotated[
        bool | None,
        typer.Option("--allow-fallback/--no-fallback", help="Rather a weaker profile for a while than refuse a write."),
    ] = None,
    convert: Annotated[
        bool, typer.Option("--convert/--no-convert", help="Store anew what the bucket holds, or only what comes.")
    ] = True,
    dry_run: DryRunFlag = False,
    wait: WaitFlag = True,
    yes: YesFlag = False,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Change how a bucket's data is stored, while it is used: new writes at once, what is there by a job."""
    arguments = {"bucket": name, "profile": profile, "convert": "yes" if convert else "no"}
    arguments |= {"tier": tier} if tier else {}
    arguments |= {"criticality": criticality} if criticality else {}
    arguments |= {} if allow_fallback is None else {"fallback": "yes" if allow_fallback else "no"}
    with admin(context) as client:
        run_job(client, "bucket.profile", arguments, dry_run=dry_run, yes=yes, wait=wait, as_json=as_json)


add_quota(
    app,
    "bucket",
    about="Show how much a bucket may hold, or say so. Writes past it are refused with QuotaExceeded.",
    example="dwctl bucket quota photos --bytes 500GiB --objects 1000000",
)


@app.command(epilog="Example: dwctl bucket empty photos --dry-run")
def empty(
    name: NameArgument,
    pace: PaceOption = 1,
    dry_run: DryRunFlag = False,
    wait: WaitFlag = True,
    yes: YesFlag = False,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Delete all objects, versions and open uploads of a bucket for good, by a job. Locked versions stay."""
    arguments = {"bucket": name, "pace": str(pace)}
    with admin(context) as client:
        run_job(client, "bucket.empty", arguments, dry_run=dry_run, yes=yes, wait=wait, as_json=as_json, destroys=name)


@app.command(epilog="Example: dwctl bucket delete photos --yes")
def delete(name: NameArgument, context: ContextOption = None, yes: YesFlag = False, as_json: JsonFlag = False) -> None:
    """Delete an empty bucket."""
    confirm(f"Delete bucket {name} with its policy and rules?", yes=yes, name=name)
    with admin(context) as client:
        client.change(client.stub.DeleteBucket, client.pb.DeleteBucketRequest(name=name))
    output(as_json).value({"deleted": name}, f"deleted bucket {name}")


def _quota(title: str, found: lifecycle_pb2.QuotaInfo | None) -> list[str]:
    if found is None or not (found.bytes or found.objects):
        return []
    doubt = "; its regions do not answer, so more may be used" if found.uncounted_buckets else ""
    return [f"{title}: {quota_words(found)}{doubt}"]


def _at_rest(bucket: admin_pb2.Bucket) -> list[str]:
    key = f" under key {bucket.named_key}" if bucket.named_key else ""
    lines = [f"encryption {bucket.encryption}{key}, compression {compression_name(bucket.compression)}"]
    if bucket.stored_bytes != bucket.packed_bytes:
        lines.append(
            f"blocks: {format_bytes(bucket.packed_bytes)} of objects lie in {format_bytes(bucket.stored_bytes)}"
            " before erasure coding"
        )
    return lines


def _profile(bucket: admin_pb2.Bucket) -> str:
    """With what it means today, where that is not the same."""
    means = f" ({bucket.stored_as})" if bucket.stored_as not in {"", bucket.profile} else ""
    return f"{bucket.profile}{means}"


transfer.add_to(app)
