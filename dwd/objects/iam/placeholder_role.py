"""Recognizes a dummy RoleArn in an AssumeRole request.

MinIO ignores that parameter, but SDKs require it. Clients written for MinIO therefore send an arbitrary value.
"""

from __future__ import annotations

from dwd.meta.core.control.iam.entities import MINIO_USER, Entity
from dwd.meta.view import ControlView
from dwd.objects.access.principals import parse_role_name
from dwd.objects.settings import MINIO_COMPATIBLE


def is_placeholder_role(view: ControlView, user: str, role_arn: str) -> bool:
    """Returns whether AssumeRole ignores the ARN, and issues a session with the user's own rights.

    The ARN is never ignored for a user who has a role, because a typo must not give the session wider rights.
    """
    attributes = view.iam_attributes(Entity.USER, user)
    if Entity.ROLE.list_referenced(attributes) or not (
        MINIO_USER in attributes or MINIO_COMPATIBLE.effective_value(view.topology())
    ):
        return False
    name = parse_role_name(role_arn)
    return not (name and view.iam_attributes(Entity.ROLE, name[:255]))
