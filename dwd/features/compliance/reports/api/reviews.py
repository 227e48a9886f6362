"""Implements the AccessReviews gRPC service."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

import grpc

from dwd.base.errors import InvalidArgument
from dwd.base.units import MIB
from dwd.features.compliance.reports.core.reviews import Entry, Review, Stage
from dwd.features.compliance.reports.wiring import reviews_of
from dwd.features.context import FeatureContext
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import reviews_pb2 as pb
from dwd.pb.admin.v1 import reviews_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]
PAGE_MAX = 1_000


class AccessReviewsServicer(reviews_pb2_grpc.AccessReviewsServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._reviews = reviews_of(context)

    async def ListAccess(self, request: pb.ListAccessRequest, context: Context) -> pb.AccessList:
        name = request.review or next(
            (candidate.id for candidate in await self._reviews.history() if candidate.stage is Stage.OPEN), ""
        )
        review, entries = (
            await self._reviews.get_with_entries(name)
            if name
            else (None, await self._reviews.holders.list_all_access())
        )
        return _build_page(review, entries[request.skip :])

    async def ListAccessReviews(
        self, request: pb.ListAccessReviewsRequest, context: Context
    ) -> pb.ListAccessReviewsReply:
        return pb.ListAccessReviewsReply(reviews=map(_to_message, await self._reviews.history()))

    async def OpenAccessReview(self, request: pb.OpenAccessReviewRequest, context: Context) -> pb.AccessReview:
        return _to_message(await self._reviews.open(request.due_seconds, by=str(peer_of(context))))

    async def AttestAccess(self, request: pb.AttestAccessRequest, context: Context) -> pb.AccessList:
        if request.all == bool(request.holders):
            raise InvalidArgument(
                "review.nobody", "specify either holders or --all", hint="pass a holder such as user/alice, or --all"
            )
        by = str(peer_of(context))
        return _build_page(*await self._reviews.attest(frozenset(request.holders), note=request.note, by=by))

    async def ExpireAccess(self, request: pb.ExpireAccessRequest, context: Context) -> pb.AccessList:
        by = str(peer_of(context))
        return _build_page(*await self._reviews.expire(frozenset(request.holders), note=request.note, by=by))

    async def CancelAccessReview(self, request: pb.CancelAccessReviewRequest, context: Context) -> pb.AccessReview:
        return _to_message(await self._reviews.cancel(by=str(peer_of(context))))


def _to_message(review: Review) -> pb.AccessReview:
    return pb.AccessReview(**asdict(review))


def _build_page(review: Review | None, entries: Sequence[Entry]) -> pb.AccessList:
    reply, size = pb.AccessList(review=_to_message(review) if review else None), 0
    for entry in entries[:PAGE_MAX]:
        size += reply.entries.add(
            holder=entry.holder,
            rights=entry.rights,
            decision=entry.decision if review else "",
            by=entry.by,
            decided_unix_ms=entry.decided_unix_ms,
            note=entry.note,
        ).ByteSize()
        if size > MIB:
            break
    reply.more = len(reply.entries) < len(entries)
    return reply
