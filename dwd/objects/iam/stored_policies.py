"""Reads new and stored policies: named and inline IAM policies, policies of access keys, and bucket policies."""

import asyncio
from collections.abc import AsyncIterator, Iterator

from dwd.base.errors import InvalidArgument
from dwd.meta.client import MetaClient
from dwd.meta.core.control.iam.details import INLINE, select_prefixed
from dwd.meta.core.control.iam.entities import DOCUMENT, Entity
from dwd.meta.view import ControlView
from dwd.objects.access.document import read_new_policy, read_policy
from dwd.objects.access.policy import Policy
from dwd.objects.access.stored_format import POLICY
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.runtime.turns import run_in_steps

CONDITION_MARKS = ("condition", "${", "\\u")
"""A policy that has none of these texts, in any case, uses no condition key. The last is a JSON escape."""
_WITH_DOCUMENT = {Entity.POLICY: "policy", Entity.KEY: "key"}


async def read_policy_to_store(meta: MetaClient, document: bytes, bucket: str | None) -> Policy:
    """Parses a new policy with the meaning that it has in this store.

    Raises InvalidArgument access.malformed_policy.
    """
    return await run_in_steps(read_new_policy(document, bucket, as_minio=stands_in_for_minio(meta.view)))


async def read_stored_policies(view: ControlView) -> AsyncIterator[tuple[str, str, Policy]]:
    """Yields each stored policy with its kind (policy, key, bucket, or that of an inline policy's holder) and name.

    Unreadable policies are skipped, since they deny every request.
    """
    for kind, name, document in _list_documents(view):
        await asyncio.sleep(0)
        try:
            bucket = name if kind == "bucket" else None
            policy = await run_in_steps(read_policy(document, bucket, as_minio=stands_in_for_minio(view)))
        except InvalidArgument:
            continue
        yield kind, name, policy


def list_iam_policy_holders(view: ControlView) -> list[tuple[Entity, str]]:
    """Returns the IAM entities that have a policy document or an inline policy."""
    with_document = ((kind, name) for kind in _WITH_DOCUMENT for name in view.iam_names(kind, DOCUMENT))
    return list(dict.fromkeys((*with_document, *view.list_iam_holders(INLINE))))


def list_documents_of(view: ControlView, entity: Entity | None, name: str) -> list[tuple[str, str, bytes]]:
    """Returns the policies of an IAM entity, or of a bucket if `entity` is None, each with its kind and name."""
    if entity is None:
        return [("bucket", name, document)] if (document := view.documents(name).get(POLICY)) else []
    attributes = view.iam_attributes(entity, name)
    own = (
        [(_WITH_DOCUMENT[entity], attributes[DOCUMENT])] if entity in _WITH_DOCUMENT and DOCUMENT in attributes else []
    )
    inline = [(entity.label, text) for text in select_prefixed(attributes, INLINE).values()]
    return [(kind, name, text.encode()) for kind, text in (*own, *inline)]


def _list_documents(view: ControlView) -> Iterator[tuple[str, str, bytes]]:
    for entity, name in list_iam_policy_holders(view):
        yield from list_documents_of(view, entity, name)
    for name in view.buckets_with_document(POLICY):
        yield from list_documents_of(view, None, name)
