"""Verifies the signature, expiration and conditions of a POST upload's policy.

Source: AWS "Creating an HTML form (using AWS Signature Version 4)", "POST policy".
"""

import base64
import binascii
import hmac
import json
from collections.abc import Mapping
from typing import Any

from dwd.api.s3.core.forms import FILENAME, Form
from dwd.base.errors import InvalidArgument, PermissionDenied, Unauthenticated
from dwd.base.frozen import frozen
from dwd.objects.s3protocol.dates import parse_iso_date
from dwd.objects.s3protocol.signing import ALGORITHM, compute_signature, signing_key

EXEMPT = frozenset({"awsaccesskeyid", "file", "policy", "signature", "x-amz-signature"})
"""Form fields that the policy's conditions do not have to cover."""
CONDITIONS_MAX = 256


@frozen
class FormClaim:
    """A form's unverified signature and credentials. `date` and `region` are empty for Signature Version 2."""

    access_key: str
    signature: str
    date: str = ""
    region: str = ""


@frozen
class SizeRange:
    """The allowed file sizes in bytes."""

    least: int
    most: int


def read_form_claim(fields: Mapping[str, str]) -> FormClaim | None:
    """Parses the signature fields; None means unsigned. Raises InvalidArgument s3.invalid_argument."""
    if not {"policy", "signature", "x-amz-signature", "awsaccesskeyid", "x-amz-credential"} & fields.keys():
        return None
    if "policy" not in fields:
        raise _missing_field_error("policy")
    if "x-amz-signature" not in fields:
        for name in ("signature", "awsaccesskeyid"):
            if name not in fields:
                raise _missing_field_error(name)
        return FormClaim(access_key=fields["awsaccesskeyid"], signature=fields["signature"])
    if fields.get("x-amz-algorithm") != ALGORITHM:
        raise InvalidArgument("s3.invalid_argument", f"X-Amz-Algorithm only supports {ALGORITHM}")
    parts = fields.get("x-amz-credential", "").rsplit("/", 4)
    if len(parts) != 5 or parts[3:] != ["s3", "aws4_request"]:
        raise _missing_field_error("x-amz-credential")
    return FormClaim(access_key=parts[0], date=parts[1], region=parts[2], signature=fields["x-amz-signature"])


def verify_form(claim: FormClaim, policy: str, *, secret: str) -> None:
    """Verifies the policy's signature. Raises Unauthenticated s3.signature_does_not_match."""
    if claim.date:
        expected = compute_signature(signing_key(secret, claim.date, claim.region), policy)
    else:
        expected = base64.b64encode(hmac.digest(secret.encode(), policy.encode(), "sha1")).decode()
    if not hmac.compare_digest(expected.encode(), claim.signature.encode(errors="replace")):
        raise Unauthenticated(
            "s3.signature_does_not_match",
            "The request signature we calculated does not match the signature you provided. Check your key and signing "
            "method.",
        )


def check_policy(encoded: str, form: Form, *, bucket: str, now_ms: int) -> SizeRange | None:
    """Checks an upload form against its policy. Returns the allowed file sizes, or None if they are unrestricted.

    Raises InvalidArgument s3.invalid_policy for a malformed policy, and PermissionDenied s3.policy_refuses for a form
    that the policy does not allow.
    """
    policy = _decode(encoded)
    expiration = policy.get("expiration")
    until = parse_iso_date(expiration) if isinstance(expiration, str) and "T" in expiration else None
    conditions = policy.get("conditions")
    if until is None or not isinstance(conditions, list) or len(conditions) > CONDITIONS_MAX:
        raise _policy_error("an expiration and a list of conditions are required")
    if until <= now_ms:
        raise _denied_error("Policy expired.")
    values = {**form.fields, "bucket": bucket}
    covered: set[str] = set()
    sizes: SizeRange | None = None
    for condition in conditions:
        if isinstance(condition, list) and condition and str(condition[0]).lower() == "content-length-range":
            allowed = _parse_size_range(condition)
            earlier = sizes or allowed
            sizes = SizeRange(least=max(earlier.least, allowed.least), most=min(earlier.most, allowed.most))
            continue
        operator, name, expected = _parse_condition(condition)
        covered.add(name)
        # The JavaScript SDK signs each field as it is sent, with the variable in it.
        is_template = FILENAME in expected and name not in {"bucket", "key"}
        value = (form.unexpanded if is_template else values).get(name, "")
        if not (value.startswith(expected) if operator == "starts-with" else value == expected):
            raise _denied_error(f'Policy Condition failed: ["{operator}", "${name}", "{expected[:128]}"]')
    extra = {name for name in values if name not in covered | EXEMPT and not name.startswith("x-ignore-")}
    if extra:
        raise _denied_error(f"Extra input fields: {', '.join(sorted(extra))[:256]}")
    return sizes


def _decode(encoded: str) -> dict[str, Any]:
    try:
        policy = json.loads(base64.b64decode(encoded, validate=True))
    except binascii.Error, ValueError, RecursionError:
        policy = None
    if not isinstance(policy, dict):
        raise _policy_error("it is not a base64-encoded JSON object")
    return policy


def _parse_condition(condition: object) -> tuple[str, str, str]:
    """Parses a condition into (operator, field, value)."""
    if isinstance(condition, dict) and len(condition) == 1:
        name, value = next(iter(condition.items()))
        return "eq", name.lower(), str(value)
    if isinstance(condition, list) and len(condition) == 3 and all(isinstance(part, str) for part in condition):
        operator, name, value = condition
        if operator.lower() in {"eq", "starts-with"} and name.startswith("$"):
            return operator.lower(), name[1:].lower(), value
    raise _policy_error("a condition must be {field: value} or [operator, $field, value]")


def _parse_size_range(condition: list[Any]) -> SizeRange:
    if len(condition) != 3:
        raise _policy_error("content-length-range requires two numbers")
    try:
        least, most = int(condition[1]), int(condition[2])
    except TypeError, ValueError, OverflowError:
        raise _policy_error("content-length-range requires two numbers") from None
    if not 0 <= least <= most:
        raise _policy_error("content-length-range is empty")
    return SizeRange(least=least, most=most)


def _missing_field_error(name: str) -> InvalidArgument:
    return InvalidArgument(
        "s3.invalid_argument", f"Bucket POST must contain a field named '{name}'.", argument_name=name
    )


def _policy_error(why: str) -> InvalidArgument:
    return InvalidArgument("s3.invalid_policy", f"Invalid Policy: {why}.")


def _denied_error(why: str) -> PermissionDenied:
    return PermissionDenied("s3.policy_refuses", f"Invalid according to Policy: {why}")
