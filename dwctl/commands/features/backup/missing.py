"""dwctl backup missing: lists what an incomplete restore could not restore."""

import sys
from collections import Counter
from collections.abc import Iterable
from typing import Annotated

import typer

from dwctl.gaps import reserve_exit_for_findings
from dwctl.key_lists import print_key_list
from dwctl.output import DOCUMENTS, Output, print_stderr
from dwctl.session import Client
from dwd.base.exits import Exit
from dwd.base.units import counted
lazy from dwd.pb.admin.v1 import restores_pb2

EXAMPLE = "Example: dwctl backup missing j142 > missing.jsonl"
PAGE_SECONDS = 600.0


def missing(
    client: Client, sink: Output, job: Annotated[str, typer.Argument(help="The restore job, such as j142.")]
) -> None:
    """List the versions that a restore could not restore, and that are still missing.

    A file or pipe gets JSON lines, for `dwctl restore --only`. Exits 1 if there are any. A higher exit code means
    that the list is incomplete.
    """
    states = Counter[str]()

    def read_page(after: str) -> tuple[Iterable[restores_pb2.MissingVersion], str]:
        request = client.restores_pb.ListMissingVersionsRequest(job=job, after=after)
        page = client.ask(client.restores.ListMissingVersions, request, seconds=PAGE_SECONDS)
        states.update(entry.state for entry in page.versions)
        return page.versions, page.next_after

    with reserve_exit_for_findings(sink):
        print_key_list(sink if sys.stdout.isatty() else Output(as_json=True), read_page, _describe)
    if sink.form not in DOCUMENTS:
        ranges = counted(states["range"], "key range", commas=True)
        more = f"; versions may be missing or outdated in {ranges}" if states["range"] else ""
        print_stderr(f"{counted(states['missing'], 'version is', 'versions are', commas=True)} missing{more}\n")
    if states:
        raise typer.Exit(Exit.FAILED)


def _describe(entry: restores_pb2.MissingVersion) -> str:
    name = f"{entry.bucket}/{entry.key}"
    if entry.state == "range":
        name = f"{name} to {entry.last_bucket}/{entry.last_key}" if entry.bucket else "any key"
    return f"{entry.state:<7}  {entry.version or '-':<16}  {name}  ({entry.reason})"
