"""dwctl compliance review: who has which access, who vouches for it, and what expires."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
from dwd.base.units import counted, first_few

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import reviews_pb2 as pb

app = typer.Typer(no_args_is_help=True)
REVIEW_SECONDS = 300.0
HOLDERS_HELP = "Holders as the list names them, like user/alice."
NoteOption = Annotated[str, typer.Option(help="The reason, for the record.")]


@app.command("list", epilog="Example: dwctl compliance review list; dwctl compliance review list r3")
def list_(
    client: Client,
    sink: Output,
    review: Annotated[str, typer.Argument(help="Default: the open review, or else the access as it is now.")] = "",
) -> None:
    """List who has which access, and what was decided about it."""
    found = client.reviews_pb.AccessList(more=True)
    while found.more:
        request = client.reviews_pb.ListAccessRequest(review=found.review.id or review, skip=len(found.entries))
        page = client.ask(client.reviews.ListAccess, request, seconds=REVIEW_SECONDS)
        found.MergeFrom(page)
        found.more = page.more
    decided = (Column(name="decision", is_state=True), Column(name="by", rank=1), Column(name="note", rank=2))
    columns = ("holder", "access", *(decided if found.review.id else ()))
    rows = ((one.holder, "; ".join(one.rights) or "-", one.decision, one.by, one.note) for one in found.entries)
    sink.table(table("holders", columns, (row[: len(columns)] for row in rows)), as_document(found))
    sink.note(_status_line(found.review) if found.review.id else "`dwctl compliance review open` begins a review")


@app.command("open", epilog="Example: dwctl compliance review open --due 14d")
def open_(
    sink: Output,
    due: Annotated[str, typer.Option(help="How long there is to attest, up to 90d.")] = "14d",
    yes: YesFlag = False,
    context: ContextOption = None,
) -> None:
    """Open a review of all access. What nobody has attested when it is due expires."""
    if not (seconds := parse_duration(due)):
        raise InvalidArgument("review.due", "a review needs some time", hint="give a longer --due")
    with admin(context) as client:
        confirm(f"Every user, operator and token that nobody attests within {due} loses its access. Open?", yes=yes)
        request = client.reviews_pb.OpenAccessReviewRequest(due_seconds=seconds)
        made = client.change(client.reviews.OpenAccessReview, request, seconds=REVIEW_SECONDS)
    sink.value(as_document(made), _status_line(made))
    sink.note(f"`dwctl compliance review list` shows its {counted(made.holders, 'holder')}")


@app.command(epilog='Example: dwctl compliance review attest user/alice --note "still in billing"')
def attest(
    client: Client,
    sink: Output,
    holders: Annotated[list[str] | None, typer.Argument(help=HOLDERS_HELP)] = None,
    everybody: Annotated[bool, typer.Option("--all", help="Attest all that are undecided.")] = False,
    note: NoteOption = "",
) -> None:
    """Vouch that holders still need the access that the open review lists."""
    request = client.reviews_pb.AttestAccessRequest(holders=holders, all=everybody, note=note)
    found = client.change(client.reviews.AttestAccess, request, seconds=REVIEW_SECONDS)
    sink.value(as_document(found), "\n".join(_decided(found)))


@app.command(epilog='Example: dwctl compliance review expire user/bob --note "has left"')
def expire(
    sink: Output,
    holders: Annotated[list[str], typer.Argument(help=HOLDERS_HELP)],
    note: NoteOption = "",
    yes: YesFlag = False,
    context: ContextOption = None,
) -> None:
    """End access now: users are disabled, and operators and tokens are revoked."""
    with admin(context) as client:
        confirm(f"End the access of {first_few(holders)}?", yes=yes)
        request = client.reviews_pb.ExpireAccessRequest(holders=holders, note=note)
        found = client.change(client.reviews.ExpireAccess, request, seconds=REVIEW_SECONDS)
    sink.value(as_document(found), "\n".join(_decided(found)))


@app.command(epilog="Example: dwctl compliance review cancel")
def cancel(client: Client, sink: Output) -> None:
    """Cancel the open review. Nothing more expires, and it does not count as held."""
    ended = client.change(client.reviews.CancelAccessReview, client.reviews_pb.CancelAccessReviewRequest())
    sink.value(as_document(ended), _status_line(ended))


@app.command(epilog="Example: dwctl compliance review history")
def history(client: Client, sink: Output) -> None:
    """List the reviews, oldest first."""
    found = client.ask(client.reviews.ListAccessReviews, client.reviews_pb.ListAccessReviewsRequest())
    columns = ("review", "stage", "opened", "ended", Column(name="holders", is_number=True), Column(name="by", rank=1))
    rows = (
        (one.id, one.stage, when(one.opened_unix_ms), when(one.ended_unix_ms), str(one.holders), one.by)
        for one in found.reviews
    )
    sink.table(table("reviews", columns, rows), as_document(found))


def _status_line(review: pb.AccessReview) -> str:
    if review.stage == "open":
        return f"review {review.id} is open; what is not attested by {when(review.due_unix_ms)} expires"
    return f"review {review.id} was {review.stage} at {when(review.ended_unix_ms)}"


def _decided(found: pb.AccessList) -> Iterator[str]:
    yield from (f"{one.holder} is {one.decision}" for one in found.entries)
    if found.more:
        yield "`dwctl compliance review list` shows the others"
    yield _status_line(found.review)
