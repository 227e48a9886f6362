"""dwctl heal damaged: lists the object versions that cannot be read, or that a loss would destroy."""

import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Annotated

import typer

from dwctl import forms
from dwctl.buckets import iter_buckets
from dwctl.commands.cluster.what_if import DeviceOption, MetadataDiskOption, NodeOption, RackOption, ZoneOption
from dwctl.gaps import reserve_exit_for_findings
from dwctl.key_lists import print_key_list
from dwctl.output import DOCUMENTS, Output, print_stderr
from dwctl.session import Client
from dwd.base.errors import DwError, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.exits import Exit
from dwd.base.units import counted, format_bytes, join_first_few
lazy from dwd.pb.admin.v1 import heal_pb2

EXAMPLE = "Example: dwctl heal damaged > damaged.jsonl; dwctl heal damaged photos --node n2"
PAGE_SECONDS = 180.0
ATTEMPTS = 3
STATES = ("lost", "unavailable", "unrepairable")
COUNTS = ("checked", "checked_bytes", *STATES)
PURGE = "`dwctl trash purge BUCKET KEY --entry ID`"


def damaged(
    client: Client,
    sink: Output,
    bucket: Annotated[str, typer.Argument(help="The bucket; default: all.", show_default=False)] = "",
    *,
    pages: Annotated[
        bool, typer.Option("--pages", help="Read and verify every fragment, instead of only checking that it exists.")
    ] = False,
    unrepairable: Annotated[
        bool, typer.Option("--unrepairable", help="Also list readable versions whose blocks cannot be repaired.")
    ] = False,
    trash: Annotated[bool, typer.Option("--trash", help="List the damaged entries of the trash instead.")] = False,
    device: DeviceOption = None,
    node: NodeOption = None,
    metadata_disk: MetadataDiskOption = None,
    rack: RackOption = None,
    zone: ZoneOption = None,
    region: Annotated[list[str] | None, typer.Option(hidden=True)] = None,
) -> None:
    """List the object versions that cannot be read, or could not if the named devices or nodes were lost.

    A file or pipe gets JSON lines, for `dwctl restore --only`. Exits 1 if there is damage. A higher exit code means
    that the list is incomplete.
    """
    if region:
        hint = "run `dwctl geo lag BUCKET --list` in that region"
        raise InvalidArgument("heal.region", "a lost region takes the changes that it has not replicated", hint=hint)
    is_supposed = any((device, node, metadata_disk, rack, zone))
    if trash and (pages or is_supposed):
        raise InvalidArgument(
            "heal.trash", "--trash cannot be combined with --pages or a supposed loss", hint="omit one"
        )
    request = client.heal_pb.ListDamagedRequest(
        pages=pages,
        unrepairable=unrepairable,
        trash=trash,
        devices=device or (),
        nodes=node or (),
        metadata_disks=metadata_disk or (),
        racks=rack or (),
        zones=zone or (),
    )
    with reserve_exit_for_findings(sink):
        counts = _print_versions(client, sink, request, bucket, is_supposed=is_supposed)
    if any(counts[state] for state in STATES):
        raise typer.Exit(Exit.FAILED)


def _print_versions(
    client: Client, sink: Output, request: heal_pb2.ListDamagedRequest, bucket: str, *, is_supposed: bool
) -> Counter[str]:
    """Prints the list and its summary, and returns the counts. Raises DwError if the list is incomplete."""
    listing, lines = _Listing(client, request), sink if sys.stdout.isatty() else Output(as_json=True)
    for name in [bucket] if bucket else _list_buckets(client, of_trash=request.trash):
        try:
            request.bucket = name
            print_key_list(lines, listing.read_page, lambda each: f"{each.state:<12}  {_name_version(each)}")
            listing.counts["buckets"] += 1
        except (NotFound, PermissionDenied) as error:
            if bucket or (isinstance(error, NotFound) and error.code != "objects.no_such_bucket"):
                raise
            if isinstance(error, PermissionDenied):
                listing.add_gap(error, f"cannot check {name}: {error.message}")
    if not (bucket or request.trash or is_supposed or listing.gaps or any(listing.counts[state] for state in STATES)):
        listing.notes |= dict.fromkeys(_describe_holders(client))
    _print_summary(sink, listing, is_supposed=is_supposed)
    if first := listing.first_error:
        message = f"THE LIST IS INCOMPLETE: {join_first_few(listing.gaps, 3)}"
        raise type(first)("heal.list_incomplete", message, hint=first.hint)
    return listing.counts


class _Listing:
    """Reads the pages of all buckets, and sums their counts. It goes on past a shard that does not answer."""

    def __init__(self, client: Client, request: heal_pb2.ListDamagedRequest) -> None:
        self._client, self.request = client, request
        self.counts = Counter(dict.fromkeys(("buckets", *COUNTS), 0))
        self.notes: dict[str, None] = {}
        self.gaps: list[str] = []
        self.first_error: DwError | None = None

    def read_page(self, after: str) -> tuple[Iterable[heal_pb2.DamagedVersion], str]:
        self.request.after, failures = after, 0
        while True:
            try:
                page = self._client.ask(self._client.healing.ListDamaged, self.request, seconds=PAGE_SECONDS)
            except DwError as error:
                if isinstance(error, Unavailable) and (beyond := error.fields.get("next_after")):
                    self.add_gap(error, error.message)
                    return (), str(beyond)
                if not error.retryable or (failures := failures + 1) == ATTEMPTS:
                    raise
            else:
                self.counts.update({name: getattr(page.counts, name) for name in COUNTS})
                self.notes |= dict.fromkeys(page.notes)
                return page.versions, page.next_after

    def add_gap(self, error: DwError, what: str) -> None:
        self.first_error = self.first_error or error
        self.gaps.append(what)


def _describe_holders(client: Client) -> Iterator[str]:
    """Says what keeps the unreadable blocks that the status reports, given that no version is damaged."""
    try:
        status = client.ask(client.healing.HealStatus, client.heal_pb.HealStatusRequest(), seconds=PAGE_SECONDS)
        if status.stored.device_failures_tolerated >= 0:
            return
        yield "`dwctl status` reports unreadable blocks, but no version that was checked needs them"
        if entries := _count_lost_trash(client):
            yield (
                f"the trash holds lost blocks in {counted(entries, 'entry', 'entries', commas=True)}; "
                f"`dwctl heal damaged --trash` lists them, and {PURGE} removes one"
            )
        request = client.backups_pb.ListBackupPoliciesRequest()
        policies = client.ask(client.backups.ListBackupPolicies, request, seconds=PAGE_SECONDS).policies
    except DwError as error:  # the list of versions is complete all the same
        yield f"cannot tell what else holds unreadable blocks: {error.message}"
        return
    holding = [policy.name for policy in policies if policy.held_bytes]
    for name in holding:
        yield f"policy {name} holds replaced and deleted blocks until its next run; run `dwctl backup run {name}`"
    if not (entries or holding):
        yield "unless the status clears within minutes, an unfinished upload or a conflict record holds them"


def _count_lost_trash(client: Client) -> int:
    listing = _Listing(client, client.heal_pb.ListDamagedRequest(trash=True))
    for name in _list_buckets(client, of_trash=True):
        listing.request.bucket, after = name, ""
        while after := listing.read_page(after)[1]:
            pass
    return listing.counts["lost"] + listing.counts["unrepairable"]


def _list_buckets(client: Client, *, of_trash: bool) -> list[str]:
    if of_trash:
        names, asked = dict[str, None](), client.trash_pb.ListTrashBucketsRequest()
        while True:
            page = client.ask(client.trash.ListTrashBuckets, asked)
            names |= dict.fromkeys(each.bucket for each in page.buckets)
            if page.next_after <= asked.after:
                return list(names)
            asked.after = page.next_after
    return [each.name for each in iter_buckets(client, without_usage=True)]


def _name_version(version: heal_pb2.DamagedVersion) -> str:
    return f"{version.entry or version.version:<16}  {version.bucket}/{version.key}"


def _print_summary(sink: Output, listing: _Listing, *, is_supposed: bool) -> None:
    """Prints what was checked on stderr, in every output format, so that an empty list cannot mean "not checked"."""
    counts, request = listing.counts, listing.request
    if sink.form in DOCUMENTS:
        facts = {**counts, "pages": request.pages, "complete": not listing.gaps, "notes": list(listing.notes)}
        print_stderr(forms.json_line({"summary": facts}) + "\n")
        return
    lines = [
        (
            f"checked {counted(counts['checked'], 'version', commas=True)} ({format_bytes(counts['checked_bytes'])}) "
            f"in {counted(counts['buckets'], 'bucket', commas=True)}: {counts['lost']:,} "
            f"{'would be lost' if is_supposed else 'lost'}, {counts['unavailable']:,} unavailable until a node or "
            "remote tier responds"
        ),
        "the devices that responded read and verified their fragments; those of absent nodes were not checked"
        if request.pages
        else "the devices answered from their indexes"
        + ("" if request.trash else "; pass --pages to find corrupt data that no scrub has found yet"),
        *listing.notes,
    ]
    if counts["unrepairable"]:
        lines.append(
            f"readable, but in blocks that cannot be repaired: {counts['unrepairable']:,}"
            + ("" if request.unrepairable or request.trash else "; pass --unrepairable to list them too")
        )
    if request.trash and (counts["lost"] or counts["unrepairable"]):
        lines.append(f"if no failed disk can come back, remove each entry with {PURGE}")
    elif counts["lost"] and not is_supposed:
        lines.append("if no failed disk can come back, run `dwctl restore REPO --only FILE` with this list in FILE")
    print_stderr("".join(f"{line}\n" for line in lines))
