"""Defines the validation rules of policies, and the error for a violation.

Messages match those of AWS where possible, because users search for them.
"""

from enum import Enum

from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB
from dwd.base.validation.fields import Refusal, field_error

FIELD = "bucket.policy"
POLICY_BYTES_MAX = 20 * KIB


class PolicyRule(Enum):
    """A validation rule for policies. Each value describes what the rule accepts."""

    SIZE = f"at most {POLICY_BYTES_MAX:,} bytes"
    JSON = "one UTF-8 JSON object that starts with { and has no duplicate keys"
    PATTERN = "only a few patterns with a ? between two *"
    VERSION = "Version 2012-10-17 or 2008-10-17"
    GRAMMAR = (
        "statements with an Effect (Allow or Deny), Principal, Action and Resource, and optionally Sid and Condition"
    )
    PRINCIPAL = '"*", existing users as arn:aws:iam:::user/NAME, roles, or services; NotPrincipal only with Deny'
    ACTION = "S3 actions, such as s3:GetObject or s3:Get*"
    RESOURCE = "arn:aws:s3:::BUCKET for actions on this bucket, arn:aws:s3:::BUCKET/KEYS for actions on its objects"
    CONDITION = "IAM condition operators with values of the matching type, on keys that the actions support"
    VARIABLE = "variables that are condition keys, such as ${aws:username}"


def policy_error(rule: PolicyRule, message: str, *, hint: str = "", **facts: str | int) -> InvalidArgument:
    refusal = Refusal(code="access.malformed_policy", message=message, hint=hint, facts=facts)
    return field_error(FIELD, rule.name.lower(), rule.value, refusal)


def reword_for_identity(error: InvalidArgument) -> None:
    """Rewords an error from `policy_error` for an identity policy, which has no bucket or principal."""

    def reword(text: object) -> str:
        return str(text).replace(FIELD, "a policy").replace("Principal, Action", "Action")

    error.hint = reword(error.hint)
    error.fields |= {"field": "policy", "allowed": reword(error.fields.get("allowed", ""))}
