"""Iterates over all stored policies: named and inline IAM policies, policies of access keys, and bucket policies."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator

from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.iam.details import INLINE, select_prefixed
from dwd.meta.core.control.iam.entities import DOCUMENT, Entity
from dwd.meta.view import ControlView
from dwd.objects.access.document import read_policy
from dwd.objects.access.policy import Policy
from dwd.objects.access.stored_format import POLICY
from dwd.runtime.turns import run_in_steps


async def read_stored_policies(view: ControlView) -> AsyncIterator[tuple[str, str, Policy]]:
    """Yields each stored policy with its kind (policy, key, bucket, or that of an inline policy's holder) and name.

    Unreadable policies are skipped, since they deny every request.
    """
    for kind, name, document in _list_documents(view):
        await asyncio.sleep(0)
        try:
            policy = await run_in_steps(read_policy(document, name if kind == "bucket" else None))
        except InvalidArgument:
            continue
        yield kind, name, policy


def _list_documents(view: ControlView) -> Iterator[tuple[str, str, bytes]]:
    for kind, entity in (("policy", Entity.POLICY), ("key", Entity.KEY)):
        for name in view.iam_names(entity, DOCUMENT):
            yield kind, name, view.iam_attributes(entity, name).get(DOCUMENT, "").encode()
    for entity, name in view.list_iam_holders(INLINE):
        for document in select_prefixed(view.iam_attributes(entity, name), INLINE).values():
            yield entity.label, name, document.encode()
    for name in view.buckets_with_document(POLICY):
        yield "bucket", name, view.documents(name).get(POLICY, b"")
