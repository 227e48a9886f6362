"""Compares real requests, `dwctl access who` and `dwctl access of` with the model."""

from __future__ import annotations

from fnmatch import fnmatchcase

from tests.company.client import RefusedError, dwctl, list_grants
from tests.company.model import ANONYMOUS, ELSEWHERE, KINDS

REQUESTS = {
    "list": ("GET", "?max-keys=1"),
    "read": ("GET", "/{}/file"),
    "write": ("PUT", "/{}/new"),
    "delete": ("DELETE", "/{}/new"),
    "administer": ("DELETE", "?website="),
}


def compare_requests(company, other_kind, other_folder):
    """Yields the differences. Every credential ever issued reads each folder, and tries one other kind of request."""
    model = company.model
    for credential in model.credentials:
        probes = [("read", folder) for folder in company.folders]
        if len(credential.secrets) != 1 or other_kind in {"write", "delete"}:
            probes.append((other_kind, other_folder))
        for bucket in model.buckets:
            for kind, folder in probes:
                method, path = REQUESTS[kind]
                status, text = company.client.send(credential.secrets, method, f"/{bucket}{path.format(folder)}")
                is_refused = status in {401, 403} or "<Code>InvalidToken<" in text
                if status >= 300 and not is_refused and (kind, status) != ("delete", 404):
                    raise RefusedError(f"{kind} in {bucket}: {text}")
                user = credential.user
                if is_refused == (credential.works and model.allows(user, credential.role, kind, bucket, folder)):
                    yield f"request: {user.login or user.name} got {status} for {kind} in {bucket}/{folder}"
                if not credential.works and "InvalidAccessKeyId" in text:
                    break


def compare_reviews(company, chosen, *, through_dwctl):
    """Yields the differences of `access who` for all users, and of `access of` for the chosen one."""
    model, name = company.model, chosen.name
    own = dwctl("access", "of", name)["grants"] if through_dwctl else list_grants("ListUserGrants", user=name)
    users = {f"user/{user.name}": user for user in model.users} | {"anonymous": ANONYMOUS}  # the last of each name
    for bucket in model.buckets:
        grants = (
            dwctl("access", "who", bucket)["grants"]
            if through_dwctl
            else list_grants("ListBucketGrants", bucket=bucket)
        )
        if not any(grant["principal"].startswith("directory/cn=staff") for grant in grants) and not any(
            not rule.allows for rule in model.buckets[bucket].rules
        ):
            yield f"access who: omits the staff's group for {bucket}"
        for grant in grants:
            is_known = grant["principal"] in users or grant["source"] in {"administrator", "iam-api"}
            if grant["principal"].startswith("user/") and not is_known and grant["source"] != "bucket-policy":
                yield f"access who: lists a stranger: {grant}"
        for request in ((kind, bucket, folder) for kind in KINDS for folder in company.folders):
            if any(_covers(grant, *request) for grant in own) != model.can_reach(chosen, *request):
                yield f"access of: wrong about {chosen.login or chosen.name} for {request}: {own}"
            listed = {grant["principal"] for grant in grants if _covers(grant, *request)}
            for name, user in users.items():
                expected = model.can_reach(user, *request)
                if (name in listed) != expected and not (expected and "anonymous" in listed):
                    yield f"access who: {'omits' if expected else 'lists'} {user.login or name} for {request}"


def _covers(grant, kind, bucket, folder):
    key = f"{folder}/file"
    return (
        grant["bucket"] == bucket
        and kind in grant["access"]
        and not grant["inactive"]
        and fnmatchcase(key, grant["key_pattern"])
        and not any(fnmatchcase(key, pattern) for pattern in grant["except_keys"])
        and not any(ELSEWHERE in condition for condition in grant["conditions"])
    )
