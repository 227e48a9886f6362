"""dwctl heal damaged: lists the object versions that cannot be read, or that a loss would destroy."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl import forms
from dwctl.commands.cluster.what_if import DeviceOption, MetadataDiskOption, NodeOption, RackOption, ZoneOption
from dwctl.key_lists import print_key_list
from dwctl.output import DOCUMENTS, Output, print_stderr
from dwctl.session import Client
from dwd.base.errors import DwError, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.units import counted, format_bytes, join_first_few

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import heal_pb2

EXAMPLE = "Example: dwctl heal damaged > damaged.jsonl; dwctl heal damaged photos --node n2"
PAGE_SECONDS = 180.0
ATTEMPTS = 3
COUNTS = ("checked", "checked_bytes", "lost", "unavailable", "unrepairable")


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
    device: DeviceOption = None,
    node: NodeOption = None,
    metadata_disk: MetadataDiskOption = None,
    rack: RackOption = None,
    zone: ZoneOption = None,
    region: Annotated[list[str] | None, typer.Option(hidden=True)] = None,
) -> None:
    """List the object versions that cannot be read, or could not if the named devices or nodes were lost.

    A file or pipe gets JSON lines, for `dwctl restore --only`. The list is complete only if the exit code is 0.
    """
    if region:
        hint = "run `dwctl geo lag BUCKET --list` in that region"
        raise InvalidArgument("heal.region", "a lost region takes the changes that it has not replicated", hint=hint)
    request = client.heal_pb.ListDamagedRequest(
        pages=pages,
        unrepairable=unrepairable,
        devices=device or (),
        nodes=node or (),
        metadata_disks=metadata_disk or (),
        racks=rack or (),
        zones=zone or (),
    )
    listing, lines = _Listing(client, request), sink if sys.stdout.isatty() else Output(as_json=True)
    for name in [bucket] if bucket else _list_buckets(client):
        try:
            request.bucket = name
            print_key_list(lines, listing.read_page, lambda each: f"{each.state:<12}  {_name_version(each)}")
            listing.counts["buckets"] += 1
        except (NotFound, PermissionDenied) as error:
            if bucket or (isinstance(error, NotFound) and error.code != "objects.no_such_bucket"):
                raise
            if isinstance(error, PermissionDenied):
                listing.add_gap(error, f"cannot check {name}: {error.message}")
    _print_summary(sink, listing, is_supposed=any((device, node, metadata_disk, rack, zone)))
    if first := listing.first_error:
        message = f"THE LIST IS INCOMPLETE: {join_first_few(listing.gaps, 3)}"
        raise type(first)("heal.list_incomplete", message, hint=first.hint)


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


def _list_buckets(client: Client) -> list[str]:
    request = client.pb.ListBucketsRequest(without_usage=True)
    return [each.name for each in client.ask(client.stub.ListBuckets, request).buckets]


def _name_version(version: heal_pb2.DamagedVersion) -> str:
    return f"{version.version:<16}  {version.bucket}/{version.key}"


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
        else "the devices answered from their indexes; pass --pages to find corrupt data that no scrub has found yet",
        *listing.notes,
    ]
    if counts["unrepairable"]:
        lines.append(
            f"readable, but in blocks that cannot be repaired: {counts['unrepairable']:,}"
            + ("" if request.unrepairable else "; pass --unrepairable to list them too")
        )
    if counts["lost"] and not is_supposed:
        lines.append("if no failed disk can come back, run `dwctl restore REPO --only FILE` with this list in FILE")
    print_stderr("".join(f"{line}\n" for line in lines))
