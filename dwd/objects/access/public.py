"""Decides whether a policy is public, and defines the public access block settings.

A policy is public unless every Allow statement lists its principals or has a condition that identifies specific
callers. Wildcards and address ranges wider than a /8 do not identify anyone.

Source: AWS "Blocking public access to your Amazon S3 storage", 'The meaning of "public"'.
"""

from dwd.base.frozen import frozen
from dwd.objects.access.conditions import Condition, Values
from dwd.objects.access.policy import Policy, Statement
from dwd.objects.access.values import read_network

_IDENTIFYING_KEYS = frozenset(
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
_MATCH_OPERATORS = frozenset({"StringEquals", "StringEqualsIgnoreCase", "StringLike", "ArnEquals", "ArnLike"})
_PREFIX_BITS_MIN = {4: 8, 6: 32}
"""The minimum prefix length of a non-public address range, by IP version."""


@frozen
class PublicAccessBlock:
    block_public_acls: bool = False
    """Refuses new public ACLs."""
    ignore_public_acls: bool = False
    """Ignores public grants in ACLs."""
    block_public_policy: bool = False
    """Refuses new public policies."""
    restrict_public_buckets: bool = False
    """Limits access to the bucket's owner and services while the policy is public."""


BLOCK_NAMES = {
    "BlockPublicAcls": "block_public_acls",
    "IgnorePublicAcls": "ignore_public_acls",
    "BlockPublicPolicy": "block_public_policy",
    "RestrictPublicBuckets": "restrict_public_buckets",
}
"""Maps S3's setting names to field names."""
NOTHING_BLOCKED = PublicAccessBlock()
ALL_BLOCKED = PublicAccessBlock(
    block_public_acls=True, ignore_public_acls=True, block_public_policy=True, restrict_public_buckets=True
)


def is_public_policy(policy: Policy) -> bool:
    return any(statement.allows and _is_public(statement) for statement in policy.statements)


def _is_public(statement: Statement) -> bool:
    return statement.principals.everyone and not any(
        _identifies_caller(condition) for condition in statement.conditions
    )


def _identifies_caller(condition: Condition) -> bool:
    if condition.negated or condition.if_exists or condition.values is Values.ALL:
        return False
    if condition.operator == "IpAddress" and condition.key == "aws:sourceip":
        return all(_is_narrow_cidr(text) for text in condition.given)
    fixed = condition.operator in _MATCH_OPERATORS and condition.key in _IDENTIFYING_KEYS
    return fixed and not any("*" in text or "?" in text or "${" in text for text in condition.given)


def _is_narrow_cidr(text: str) -> bool:
    network = read_network(text)
    return network is not None and network[2].bit_count() >= _PREFIX_BITS_MIN[network[0]]
