"""What counts as public, and the settings by which a bucket keeps it out.

A policy is public unless each statement that allows something names users, or demands a fixed value that stands for
somebody in particular. Patterns, and ranges of addresses wider than a /8, do not.

Source: AWS "Blocking public access to your Amazon S3 storage", 'The meaning of "public"'.
"""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.objects.access.conditions import Condition, Values
from dwd.objects.access.policy import Policy, Statement
from dwd.objects.access.values import read_network

_OF_SOMEBODY = frozenset(
    {
        "aws:principalaccount",
        "aws:principalarn",
        "aws:principalorgid",
        "aws:sourceaccount",
        "aws:sourcearn",
        "aws:sourceowner",
        "aws:sourcevpc",
        "aws:sourcevpce",
        "aws:userid",
        "aws:username",
        "s3:dataaccesspointaccount",
        "s3:dataaccesspointarn",
        "s3:x-amz-server-side-encryption-aws-kms-key-id",
    }
)
_FIXING = frozenset({"StringEquals", "StringEqualsIgnoreCase", "StringLike", "ArnEquals", "ArnLike"})
_WIDEST = {4: 8, 6: 32}
"""Bits that the mask of a range must have, by version of the protocol."""


@frozen
class PublicAccessBlock:
    block_public_acls: bool = False
    """No list that lets in everyone is stored."""
    ignore_public_acls: bool = False
    """Grants to everyone do not count."""
    block_public_policy: bool = False
    """No public policy is stored."""
    restrict_public_buckets: bool = False
    """While the policy is public, only the bucket's owner and services get in."""


BLOCK_NAMES = {
    "BlockPublicAcls": "block_public_acls",
    "IgnorePublicAcls": "ignore_public_acls",
    "BlockPublicPolicy": "block_public_policy",
    "RestrictPublicBuckets": "restrict_public_buckets",
}
"""As S3 names the settings, and as they are called here."""
NOTHING_BLOCKED = PublicAccessBlock()
ALL_BLOCKED = PublicAccessBlock(
    block_public_acls=True, ignore_public_acls=True, block_public_policy=True, restrict_public_buckets=True
)


def is_public_policy(policy: Policy) -> bool:
    return any(statement.allows and _is_public(statement) for statement in policy.statements)


def _is_public(statement: Statement) -> bool:
    return statement.principals.everyone and not any(_means_somebody(one) for one in statement.conditions)


def _means_somebody(condition: Condition) -> bool:
    if condition.negated or condition.if_exists or condition.values is Values.ALL:
        return False
    if condition.operator == "IpAddress" and condition.key == "aws:sourceip":
        return all(_is_narrow(text) for text in condition.given)
    fixed = condition.operator in _FIXING and condition.key in _OF_SOMEBODY
    return fixed and not any("*" in text or "?" in text or "${" in text for text in condition.given)


def _is_narrow(text: str) -> bool:
    network = read_network(text)
    return network is not None and network[2].bit_count() >= _WIDEST[network[0]]
