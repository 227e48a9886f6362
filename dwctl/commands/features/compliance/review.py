"""dwctl compliance review: lists everyone who has access, and records whether each keeps or loses it."""

from collections.abc import Iterator
from typing import Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
from dwd.base.units import counted, join_first_few
lazy from dwd.pb.admin.v1 import reviews_pb2 as pb

app = typer.Typer(no_args_is_help=True)
REVIEW_SECONDS = 300.0
HOLDERS_HELP = "Holders from `dwctl compliance review list`, such as user/alice."
NoteOption = Annotated[str, typer.Option(help="Reason to record with the decision.")]


@app.command("list", epilog="Example: dwctl compliance review list; dwctl compliance review list r3")
def list_(
    client: Client,
    sink: Output,
    review: Annotated[
        str, typer.Argument(help="Review ID; default: the open review, or current access if no review is open.")
    ] = "",
) -> None:
    """List who has access, and the review decision for each holder."""
    listing = client.reviews_pb.AccessList(more=True)
    while listing.more:
        request = client.reviews_pb.ListAccessRequest(review=listing.review.id or review, skip=len(listing.entries))
        page = client.ask(client.reviews.ListAccess, request, seconds=REVIEW_SECONDS)
        listing.MergeFrom(page)
        listing.more = page.more
    decision_columns = (Column(name="decision", is_state=True), Column(name="by", rank=1), Column(name="note", rank=2))
    columns = ("holder", "access", *(decision_columns if listing.review.id else ()))
    rows = (
        (entry.holder, "; ".join(entry.rights) or "-", entry.decision, entry.by, entry.note)
        for entry in listing.entries
    )
    sink.table(table("holders", columns, (row[: len(columns)] for row in rows)), as_document(listing))
    sink.note(
        _format_status(listing.review) if listing.review.id else "to start a review, run `dwctl compliance review open`"
    )


@app.command("open", epilog="Example: dwctl compliance review open --due 14d")
def open_(
    sink: Output,
    due: Annotated[str, typer.Option(help="Time allowed for attesting, at most 90d.")] = "14d",
    yes: YesFlag = False,
    context: ContextOption = None,
) -> None:
    """Open a review of all access. Access that is not attested by the due date expires."""
    if not (seconds := parse_duration(due)):
        raise InvalidArgument("review.due", "--due must be greater than zero", hint="pass a duration such as --due 14d")
    with admin(context) as client:
        confirm(f"Open a review? Every user, operator and token not attested within {due} will lose access.", yes=yes)
        request = client.reviews_pb.OpenAccessReviewRequest(due_seconds=seconds)
        review = client.change(client.reviews.OpenAccessReview, request, seconds=None)  # it may list large buckets
    sink.print_result(as_document(review), _format_status(review))
    sink.note(f"`dwctl compliance review list` shows its {counted(review.holders, 'holder')}")


@app.command(epilog='Example: dwctl compliance review attest user/alice --note "still in billing"')
def attest(
    client: Client,
    sink: Output,
    holders: Annotated[list[str] | None, typer.Argument(help=HOLDERS_HELP)] = None,
    everybody: Annotated[bool, typer.Option("--all", help="Attest all undecided holders.")] = False,
    note: NoteOption = "",
) -> None:
    """Confirm that holders still need the access listed in the open review."""
    request = client.reviews_pb.AttestAccessRequest(holders=holders, all=everybody, note=note)
    reply = client.change(client.reviews.AttestAccess, request, seconds=REVIEW_SECONDS)
    sink.print_result(as_document(reply), "\n".join(_format_decisions(reply)))


@app.command(epilog='Example: dwctl compliance review expire user/bob --note "has left"')
def expire(
    sink: Output,
    holders: Annotated[list[str], typer.Argument(help=HOLDERS_HELP)],
    note: NoteOption = "",
    yes: YesFlag = False,
    context: ContextOption = None,
) -> None:
    """Expire access now. Users are disabled, and operators and tokens are revoked."""
    with admin(context) as client:
        confirm(f"Expire access for {join_first_few(holders)}?", yes=yes)
        request = client.reviews_pb.ExpireAccessRequest(holders=holders, note=note)
        reply = client.change(client.reviews.ExpireAccess, request, seconds=REVIEW_SECONDS)
    sink.print_result(as_document(reply), "\n".join(_format_decisions(reply)))


@app.command(epilog="Example: dwctl compliance review cancel")
def cancel(client: Client, sink: Output) -> None:
    """Cancel the open review. No further access expires, and the review does not count as completed."""
    ended = client.change(client.reviews.CancelAccessReview, client.reviews_pb.CancelAccessReviewRequest())
    sink.print_result(as_document(ended), _format_status(ended))


@app.command(epilog="Example: dwctl compliance review history")
def history(client: Client, sink: Output) -> None:
    """List access reviews, oldest first."""
    reply = client.ask(client.reviews.ListAccessReviews, client.reviews_pb.ListAccessReviewsRequest())
    columns = ("review", "stage", "opened", "ended", Column(name="holders", is_number=True), Column(name="by", rank=1))
    rows = (
        (
            review.id,
            review.stage,
            format_utc(review.opened_unix_ms),
            format_utc(review.ended_unix_ms),
            str(review.holders),
            review.by,
        )
        for review in reply.reviews
    )
    sink.table(table("reviews", columns, rows), as_document(reply))


def _format_status(review: pb.AccessReview) -> str:
    if review.stage == "open":
        return f"review {review.id} is open; access not attested by {format_utc(review.due_unix_ms)} will expire"
    return f"review {review.id} was {review.stage} at {format_utc(review.ended_unix_ms)}"


def _format_decisions(reply: pb.AccessList) -> Iterator[str]:
    yield from (f"{entry.holder} is {entry.decision}" for entry in reply.entries)
    if reply.more:
        yield "run `dwctl compliance review list` to see the rest"
    yield _format_status(reply.review)
