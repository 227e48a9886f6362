"""Converts the details of an IAM entity to their message."""

from dwd.api.admin.iam_details import hash_details
from dwd.meta.core.control.iam import details
from dwd.meta.core.control.iam.entities import Attributes
from dwd.pb.admin.v1 import admin_pb2 as pb


def describe_details(attributes: Attributes, *, with_documents: bool = False) -> pb.IamDetails | None:
    """Returns the message, or None if the entity has no details. Documents are empty unless they are asked for."""
    documents = attributes if with_documents else dict.fromkeys(attributes, "")
    message = pb.IamDetails(
        path=attributes.get(details.PATH, ""),
        description=attributes.get(details.DESCRIPTION, ""),
        tags=details.read_tags(attributes),
        inline_policies=details.select_prefixed(documents, details.INLINE),
        default_version=attributes.get(details.DEFAULT_VERSION, ""),
        versions=details.select_prefixed(documents, details.POLICY_VERSION),
        any_user=details.ANY_USER in attributes,
    )
    if not message.ListFields():
        return None
    message.sha256 = hash_details(attributes)
    return message
