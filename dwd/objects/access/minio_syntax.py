"""Reads the forms of a policy that MinIO accepts and AWS does not, and refuses the actions that MinIO lacks."""

import re
from collections.abc import Collection, Iterable, Mapping
from fnmatch import fnmatchcase

from dwd.base.formats.minio_actions import ACTIONS, KNOWN_TO_MINIO
from dwd.objects.access.policy_errors import PolicyRule, policy_error

ACTIONS_MAX = 200
"""The most actions in a statement. It bounds the time that one statement keeps the event loop busy."""
_S3_ACTION = re.compile(r"\*|s3:[A-Za-z*?]{1,64}")
_OTHER_ACTION = re.compile(r"(?:admin|kms|sts):[A-Za-z*?]{1,64}")


def normalize_fields(given: Mapping[str, object], known: Iterable[str]) -> dict[str, object]:
    """Gives the fields their usual spelling, since MinIO ignores case. Raises InvalidArgument."""
    spellings, fields = {name.lower(): name for name in known}, dict[str, object]()
    for written, value in given.items():
        if (name := spellings.get(written.lower())) is None:
            raise policy_error(PolicyRule.GRAMMAR, f"Unknown field {written[:128]}")
        if name in fields:
            raise policy_error(PolicyRule.JSON, f"This policy contains invalid Json: {name!a} is repeated")
        fields[name] = value
    return fields


def select_s3_actions(patterns: Collection[str], *, of_bucket: bool, denies: bool) -> list[str]:
    """Returns the patterns for S3. Raises InvalidArgument if MinIO refuses one, or if a denial would be lost.

    MinIO accepts unknown actions in a bucket policy, where they grant nothing.
    """
    if len(patterns) > ACTIONS_MAX:
        raise policy_error(PolicyRule.ACTION, f"A statement has more than {ACTIONS_MAX} actions")
    selected, known = [], KNOWN_TO_MINIO | ACTIONS if of_bucket else KNOWN_TO_MINIO
    may_be_unknown = of_bucket and not denies
    for text in patterns:
        if _S3_ACTION.fullmatch(text) and (may_be_unknown or any(fnmatchcase(action, text) for action in known)):
            selected.append(text)
        elif not _OTHER_ACTION.fullmatch(text):
            hint = "this store stands in for MinIO: use one of its actions, with the same capitals"
            raise policy_error(PolicyRule.ACTION, "Policy has invalid action", hint=hint, action=text[:128])
        elif of_bucket or denies:
            hint = "remove it: dwd enforces policies only for S3 actions"
            raise policy_error(PolicyRule.ACTION, "Policy has invalid action", hint=hint, action=text[:128])
    return selected
