"""dwctl bucket: creates, lists, shows, configures, empties and deletes buckets."""

from collections.abc import Iterator
from typing import Annotated, Any

import typer

from dwctl.buckets import find_bucket, iter_buckets
from dwctl.cmdline.values import CompressionOption, compression_name, parse_compression
from dwctl.commands.blocks.profile import CriticalityOption, TierOption, explanation_lines
from dwctl.commands.cluster import bucket_survive
from dwctl.commands.cluster.settings.changes import change_settings
from dwctl.commands.objects import bucket_rules, transfer
from dwctl.commands.objects.policy import ReplacesOption, warn_of_other_meaning
from dwctl.jobs import PaceOption, WaitFirstJobFlags, drop_empty, run_job
from dwctl.output import Output, chosen_output, confirm
from dwctl.quotas import add_quota_command, fetch_bucket_quota, format_quota_usage
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.units import counted, format_bytes, format_duration
lazy from dwctl.client import AdminClient
lazy from dwctl.commands.objects.bucket_documents import build_documents, check_documents, set_documents, set_policy
lazy from dwd.pb.admin.v1 import admin_pb2, heal_pb2, lifecycle_pb2

app = typer.Typer(no_args_is_help=True)
app.add_typer(bucket_rules.app)
app.add_typer(bucket_survive.app)
EncryptionOption = Annotated[
    str, typer.Option(help="Encrypt stored data: on or off; default: the cluster's setting (see `dwctl keyring`).")
]
NamedKeyOption = Annotated[str | None, typer.Option(help="A key from `dwctl keyring list`, or empty for none.")]
AuditOption = Annotated[
    str,
    typer.Option(
        help=(
            "Record object access in the audit log: off, writes, all, or strict (which also rejects requests "
            "that cannot be recorded)."
        )
    ),
]
LockOption = Annotated[
    str,
    typer.Option(
        "--object-lock",
        "--lock",
        help="Enable object lock for good: on, a default retention (governance:30d, compliance:7y), or no-retention.",
    ),
]
RulesOption = Annotated[str, typer.Option(metavar="FILE", help="Rules in the AWS CLI's JSON, YAML or XML, or none.")]
NameArgument = Annotated[str, typer.Argument(help="The bucket's name.")]


@app.command(epilog="Example: dwctl bucket create photos --profile rs-4-2")
def create(
    client: Client,
    sink: Output,
    name: NameArgument,
    profile: Annotated[str, typer.Option(help="Redundancy profile, such as rs-4-2, replica-3 or auto.")] = "",
    owner: Annotated[str, typer.Option(help="The bucket's owner; default: the first administrator.")] = "",
    tier: TierOption = "",
    criticality: CriticalityOption = "",
    allow_fallback: Annotated[
        bool, typer.Option("--allow-fallback", help="Temporarily use a weaker profile instead of rejecting writes.")
    ] = False,
    compression: CompressionOption = "",
    encryption: EncryptionOption = "",
    named_key: NamedKeyOption = None,
) -> None:
    """Create a bucket."""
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
    bucket = client.change(client.stub.CreateBucket, request)
    _warn(bucket.region_warning)
    sink.print_result(
        as_document(bucket),
        f"created bucket {bucket.name} (profile {_format_profile(bucket)}, owner {bucket.owner})\n"
        f"next: dwctl object put {bucket.name} KEY FILE",
    )


@app.command("list", epilog="Example: dwctl bucket list --json")
def list_(client: Client, sink: Output) -> None:
    """List buckets with their object counts and sizes."""
    buckets = list(iter_buckets(client))
    columns = (
        "name",
        Column(name="owner", rank=1),
        "profile",
        Column(name="objects", is_number=True),
        Column(name="size", is_number=True),
        Column(name="created", rank=2),
    )
    rows = (
        (b.name, b.owner, _format_profile(b), f"{b.objects:,}", format_bytes(b.bytes), format_utc(b.created_unix_ms))
        for b in buckets
    )
    sink.table(table("buckets", columns, rows), {"buckets": [as_document(b) for b in buckets]})


@app.command(epilog="Example: dwctl bucket show photos")
def show(client: Client, sink: Output, name: NameArgument) -> None:
    """Show a bucket's usage, and how and why its data is stored that way."""
    bucket = find_bucket(client, name)
    if bucket is None:
        raise NotFound("objects.no_such_bucket", f"bucket {name} not found", hint="see `dwctl bucket list`")
    request = client.profiles_pb.ExplainProfileRequest(what=name, is_bucket=True)
    explanation = client.ask(client.profiles.ExplainProfile, request)
    redundancy = fetch_redundancy(client, name)
    goal = bucket_survive.fetch_goal(client, name) if bucket.survival_goal else None
    limit = fetch_bucket_quota(client, name)
    global_limit = fetch_bucket_quota(client, name, all_regions=True) if limit.also_over_all_regions else None
    lines = [
        f"bucket {bucket.name}, owned by {bucket.owner}, created {format_utc(bucket.created_unix_ms)}",
        *([f"{bucket.owner} has only created it, and needs a policy to use it"] if bucket.without_grant else []),
        *_describe_usage(bucket),
        *_describe_quota("quota", limit),
        *_describe_quota("quota across all regions", global_limit),
        *_describe_storage(bucket),
        *explanation_lines(explanation),
        *redundancy_lines(redundancy),
        *([f"goal      {goal.goal}, {bucket_survive.describe_goal(goal)}"] if goal else ()),
    ]
    document = {
        **as_document(bucket),
        "explanation": as_document(explanation),
        "holding": redundancy_document(redundancy),
        "survival": None if goal is None else as_document(goal),
        "quota": as_document(limit),
        "quota_all_regions": None if global_limit is None else as_document(global_limit),
    }
    sink.print_result(document, "\n".join(lines))


@app.command("set", epilog="Example: dwctl bucket set photos --compression zstd:3")
def set_(
    client: Client,
    sink: Output,
    name: NameArgument,
    compression: CompressionOption = "",
    encryption: EncryptionOption = "",
    named_key: NamedKeyOption = None,
    audit: AuditOption = "",
    versioning: Annotated[str, typer.Option(help="Keep old versions: enabled or suspended.")] = "",
    object_lock: LockOption = "",
    lifecycle: RulesOption = "",
    cors: RulesOption = "",
    policy: Annotated[str, typer.Option(metavar="FILE", help="The bucket policy, in JSON or YAML, or none.")] = "",
    allow_public: Annotated[bool, typer.Option("--allow-public", help="Let --policy make the bucket public.")] = False,
    replaces: ReplacesOption = "",
    owner: Annotated[str, typer.Option(help="Give the bucket, and every right to it, to this user.")] = "",
) -> None:
    """Change a bucket's owner, versioning, lock, rules, policy, compression, encryption or audit level.

    Compression and encryption apply to new objects only. --audit is the bucket's setting audit.objects.
    """
    files = {"lifecycle": lifecycle, "cors": cors, "policy": policy}
    sets_storage, sets_documents = (
        bool(compression or encryption) or named_key is not None,
        any((versioning, object_lock, *files.values())),
    )
    if len(list(filter(None, (audit, owner, sets_storage or sets_documents)))) != 1:
        alone = "--audit" if audit else "--owner"
        message = f"{alone} cannot be combined with other changes" if audit or owner else "nothing to set"
        raise InvalidArgument(
            "bucket.nothing_to_set",
            message,
            hint="pass options such as --versioning or --encryption, or pass --audit or --owner alone",
        )
    if replaces and not policy:
        raise InvalidArgument("dwctl.usage", "--replaces applies only to the policy", hint="pass --policy too")
    if audit:
        _set_audit_level(client, sink, name, audit)
        return
    if owner:
        sink.print_result(*_set_owner(client, name, owner))
        return
    if not sets_documents:
        sink.print_result(*_set_storage_settings(client, name, compression, encryption, named_key))
        return
    documents = build_documents(versioning, object_lock, files)
    documents = check_documents(client, name, documents, lock=object_lock, allow_public=allow_public)
    if policy:
        set_policy(client, name, documents["policy"], seen=replaces, allow_public=allow_public)
    stored, text = (
        _set_storage_settings(client, name, compression, encryption, named_key)
        if sets_storage
        else (_fetch_storage_settings(client, name), "")
    )
    set_documents(client, name, documents)
    changes = ", ".join(f"{kind} {'set' if document else 'removed'}" for kind, document in documents.items())
    sink.print_result({**stored, "changed": list(documents)}, f"{text}\nbucket {name}: {changes}".lstrip())
    warn_of_other_meaning(client, sink, documents.get("policy", ""), name)


def _set_audit_level(client: Client, sink: Output, name: str, audit: str) -> None:
    wish = client.settings_pb.SettingWish(name="audit.objects", value=audit, bucket=name)
    change_settings(client, sink, client.settings_pb.SettingsChangeRequest(wishes=[wish]))


def _set_owner(client: Client, name: str, owner: str) -> tuple[dict[str, Any], str]:
    reply = client.change(client.stub.SetBucketOwner, client.pb.SetBucketOwnerRequest(bucket=name, owner=owner))
    notes = "".join(f"\nnote: {note}" for note in reply.notes)
    return as_document(reply), f"bucket {name} is owned by {reply.owner}{notes}"


def _fetch_storage_settings(client: Client, name: str) -> dict[str, Any]:
    bucket = client.ask(client.stub.GetBucket, client.pb.GetBucketRequest(name=name))
    fields = {key: getattr(bucket, key) for key in ("name", "compression", "encryption", "named_key")}
    return as_document(client.keys_pb.BucketAtRest(**fields))


def _set_storage_settings(
    client: Client, name: str, compression: str, encryption: str, named_key: str | None
) -> tuple[dict[str, Any], str]:
    request = client.keys_pb.SetBucketAtRestRequest(
        name=name,
        compression=parse_compression(compression) if compression else None,
        encryption=encryption,
        named_key=named_key,
    )
    settings = client.change(client.keys.SetBucketAtRest, request)
    _warn(settings.region_warning)
    key = f" with key {settings.named_key}" if settings.named_key else ""
    return (
        as_document(settings),
        f"bucket {name}: encryption {settings.encryption}{key}, compression {compression_name(settings.compression)}",
    )


@app.command("set-profile", epilog="Example: dwctl bucket set-profile photos rs-6-3 --dry-run")
def set_profile(
    client: Client,
    sink: Output,
    flags: WaitFirstJobFlags,
    name: NameArgument,
    profile: Annotated[str, typer.Argument(help="The new redundancy profile, such as rs-6-3, replica-3 or auto.")],
    tier: TierOption = "",
    criticality: CriticalityOption = "",
    allow_fallback: Annotated[
        bool | None,
        typer.Option(
            "--allow-fallback/--no-fallback", help="Temporarily use a weaker profile instead of rejecting writes."
        ),
    ] = None,
    convert: Annotated[
        bool,
        typer.Option(
            "--convert/--no-convert", help="Also convert existing objects, or apply the profile to new writes only."
        ),
    ] = True,
) -> None:
    """Change a bucket's redundancy profile while it stays online.

    New writes use it immediately, and a job converts existing data.
    """
    arguments = {"bucket": name, "profile": profile, "convert": "yes" if convert else "no"}
    arguments |= drop_empty(tier=tier, criticality=criticality)
    arguments |= {} if allow_fallback is None else {"fallback": "yes" if allow_fallback else "no"}
    run_job(client, sink, "bucket.profile", arguments, flags)


add_quota_command(
    app,
    "bucket",
    about="Show or set a bucket's quota. Writes that exceed it fail with QuotaExceeded.",
    example="dwctl bucket quota photos --bytes 500GiB --objects 1000000",
)


@app.command(epilog="Example: dwctl bucket empty photos --dry-run")
def empty(client: Client, sink: Output, flags: WaitFirstJobFlags, name: NameArgument, pace: PaceOption = 1) -> None:
    """Permanently delete all objects, versions and incomplete uploads in a bucket.

    Runs as a job. Locked versions are kept.
    """
    arguments = {"bucket": name, "pace": str(pace)}
    run_job(client, sink, "bucket.empty", arguments, flags, destroys=name)


@app.command(epilog="Example: dwctl bucket delete photos --yes")
def delete(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Delete an empty bucket."""
    confirm(f"Delete bucket {name} with its policy and rules?", yes=yes, name=name)
    client.change(client.stub.DeleteBucket, client.pb.DeleteBucketRequest(name=name))
    sink.print_result({"deleted": name}, f"deleted bucket {name}")


def _warn(warning: str) -> None:
    if warning:
        chosen_output().note(f"warning: {warning}")


def _describe_usage(bucket: admin_pb2.Bucket) -> list[str]:
    lines = [
        f"{counted(bucket.objects, 'object', commas=True)}, {format_bytes(bucket.bytes - bucket.noncurrent_bytes)}"
    ]
    if bucket.noncurrent or bucket.markers:
        versions, markers = counted(bucket.noncurrent, "noncurrent version"), counted(bucket.markers, "delete marker")
        lines.append(f"{versions}, {format_bytes(bucket.noncurrent_bytes)}; {markers}")
    if bucket.uploads:
        lines.append(f"{counted(bucket.uploads, 'unfinished upload')}, {format_bytes(bucket.upload_bytes)}")
    return lines


def _describe_quota(title: str, quota: lifecycle_pb2.QuotaInfo | None) -> list[str]:
    if quota is None or not (quota.bytes or quota.objects):
        return []
    caveat = "; its regions are not responding, so actual usage may be higher" if quota.uncounted_buckets else ""
    return [f"{title}: {format_quota_usage(quota)}{caveat}"]


def _describe_storage(bucket: admin_pb2.Bucket) -> list[str]:
    key = f" with key {bucket.named_key}" if bucket.named_key else ""
    lines = [f"encryption {bucket.encryption}{key}, compression {compression_name(bucket.compression)}"]
    if bucket.stored_bytes != bucket.packed_bytes:
        lines.append(
            f"blocks: {format_bytes(bucket.packed_bytes)} of objects use {format_bytes(bucket.stored_bytes)} "
            "before erasure coding"
        )
    return lines


def _format_profile(bucket: admin_pb2.Bucket) -> str:
    """Returns the name of the bucket's redundancy profile (its replication or erasure-coding setting).

    If the profile in effect differs from the configured one, it follows in parentheses, as in "auto (rs-4-2)".
    """
    resolved = f" ({bucket.stored_as})" if bucket.stored_as not in {"", bucket.profile} else ""
    return f"{bucket.profile}{resolved}"


transfer.register_commands(app)


def fetch_redundancy(client: AdminClient, bucket: str) -> heal_pb2.BucketHoldingReply:
    return client.ask(client.healing.BucketHolding, client.heal_pb.BucketHoldingRequest(bucket=bucket))


def redundancy_lines(found: heal_pb2.BucketHoldingReply) -> Iterator[str]:
    """Renders a bucket's redundancy as text, one fact on each line."""
    promise = f"tolerates the loss of {_format_device_count(found.promised)}"
    if not found.promised:
        promise = "tolerates no loss"
    if not found.known:
        yield f"{promise}; the number of blocks that meet this is unknown: {found.unknown}"
    elif not found.blocks:
        yield f"{promise}; it has no blocks"
    elif not found.promised and not found.less:
        yield f"{promise}; it has {found.blocks:,} {'block' if found.blocks == 1 else 'blocks'}"
    else:
        ago = f" (counted {format_duration(found.age_seconds)} ago)" if found.age_seconds else ""
        yield f"{promise}; {found.holding:,} of {found.blocks:,} blocks meet this now{ago}"
        yield from (f"  {less.blocks:,} {_describe_tolerance(less)}" for less in found.less)
    if found.stored_known and found.stored:
        yield f"stored    {', '.join(_describe_stored_group(group) for group in found.stored)}"


def redundancy_document(found: heal_pb2.BucketHoldingReply) -> dict[str, Any]:
    """Renders a bucket's redundancy for scripts. Unknown values are null."""
    known = found.known
    stored = [
        {"profile": group.profile, "missing": group.missing, "lent": group.lent, "blocks": group.blocks}
        for group in found.stored
    ]
    return {
        "promised": found.promised,
        "blocks": found.blocks if known else None,
        "holding": found.holding if known else None,
        "less": [{"survives": group.survives, "blocks": group.blocks} for group in found.less] if known else None,
        "age_seconds": found.age_seconds if known else None,
        "unknown": found.unknown,
        "stored": stored if found.stored_known else None,
    }


def _format_device_count(number: int) -> str:
    return "1 device" if number == 1 else f"{number} devices"


def _describe_tolerance(less: heal_pb2.Surviving) -> str:
    singular = less.blocks == 1
    if less.survives < 0:
        return "cannot be read now"
    if not less.survives:
        return f"{'survives' if singular else 'survive'} no further loss"
    return f"{'survives' if singular else 'survive'} the loss of {_format_device_count(less.survives)}"


def _describe_stored_group(group: heal_pb2.StoredUnder) -> str:
    words = [f"{group.blocks:,} as {group.profile}"]
    words += [f"{group.missing} missing"] if group.missing else []
    words += ["on temporary devices"] if group.lent else []
    return " ".join(words)
