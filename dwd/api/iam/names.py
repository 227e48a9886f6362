"""Formats ARNs, and defines the policies whose ARNs are in the account `aws`."""

import json

from dwd.meta.core.control.iam.details import PATH
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.view import ControlView
from dwd.objects.access.principals import ACCOUNT
from dwd.objects.iam.policies import BUILT_IN


def _allow(*actions: str) -> str:
    statement = {"Effect": "Allow", "Action": actions, "Resource": "*"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


PREDEFINED = {
    **BUILT_IN,
    "aws.AmazonS3FullAccess": _allow("s3:*"),
    "aws.AmazonS3ReadOnlyAccess": _allow("s3:Get*", "s3:List*"),
}
"""The documents by name. One that is not built in becomes an ordinary policy when it is first attached."""


def format_name(kind: Entity, name: str) -> str:
    return name.removeprefix("aws.") if kind is Entity.POLICY and name in PREDEFINED else name


def format_arn(view: ControlView, kind: Entity, name: str) -> str:
    if kind is Entity.POLICY and name in PREDEFINED:
        return f"arn:aws:iam::aws:policy/{format_name(kind, name)}"
    return f"arn:aws:iam::{ACCOUNT}:{kind.label}{read_path(view, kind, name)}{name}"


def read_path(view: ControlView, kind: Entity, name: str) -> str:
    return view.iam_attributes(kind, name).get(PATH, "/")
