"""Compares real requests, links, the trash, `dwctl access who` and `dwctl access of` with the model."""

import re
from fnmatch import fnmatchcase

from tests.company.client import list_grants
from tests.company.model import ANONYMOUS, ELSEWHERE, KINDS, SHARED
from tests.console.visitor import Visitor

LINK_HOST = "s3.company.test"
"""The name of the load balancer before both regions. It is only sent as a header."""
REQUESTS = {
    "list": ("GET", "?max-keys=1"),
    "read": ("GET", "/{folder}/{file}"),
    "write": ("PUT", "/{folder}/new-in-{region}"),
    "delete": ("DELETE", "/{folder}/new-in-{region}"),
    "administer": ("DELETE", "?website="),
}


def compare_requests(company, client, other_kind, other_folder):
    """Yields the differences. Every credential ever issued reads each folder, and tries one other kind of request."""
    model, region = company.model, client.region.name
    for credential in model.credentials:
        user, works = credential.user, credential.works and credential.region in {"", region}
        probes = [("read", folder, "file") for folder in company.folders]
        if len(credential.secrets) != 1 or other_kind in {"write", "delete"}:
            probes.append((other_kind, other_folder, ""))
        for bucket, state in model.buckets.items():
            for kind, folder, file in [*probes, *(("read", SHARED, file) for file in state.acl_readers)]:
                method, path = REQUESTS[kind]
                target = f"/{bucket}{path.format(folder=folder, file=file, region=region)}"
                status, text = client.send(credential.secrets, method, target)
                is_refused = status in {401, 403} or "<Code>InvalidToken<" in text
                if status >= 300 and not is_refused and (kind, status) != ("delete", 404):
                    yield f"failure in {region}: {method} {target}: {text}"
                elif is_refused == (works and model.allows(user, credential.role, kind, bucket, folder, file)):
                    yield f"request in {region}: {user.login or user.name} got {status} for {method} {target}"
                if not works and (status == 401 or re.search("InvalidAccessKeyId|InvalidToken|SignatureDoes", text)):
                    break


def compare_links(company, client):
    for link in company.model.links:
        status, _ = client.send((), "GET", link.target, headers={"host": LINK_HOST})
        if status != (200 if company.model.opens(link) else 403):
            yield f"link in {client.region.name}: {link.id} of {link.creator.name} got {status}"


def compare_trash(company, client, key):
    """Yields the differences in what the console shows the user of a working key. Each region has its own trash."""
    visitor = Visitor(f"http://{client.region.node.admin}").sign_in(user=key.secrets[0], key=key.secrets[1])
    for name, bucket in company.model.buckets.items():
        shown = set(re.findall(r"left-\d+", visitor.get(f"/ui/buckets/{name}/trash?prefix={SHARED}/").html))
        allowed = company.model.list_trash(key.user, name)
        if not {file for file in allowed if bucket.trash[file] == client.region.name} <= shown <= allowed:
            yield f"trash in {client.region.name}: {key.user.name} sees {sorted(shown)} of {name}"


def compare_reviews(company, region, chosen, *, through_dwctl):
    """Yields the differences of `access who` for all users, and of `access of` for the chosen one."""

    def review(command, method, field, name):
        if through_dwctl:
            return region.dwctl("access", command, name)["grants"]
        return list_grants(region.context, method, **{field: name})

    model, own = company.model, review("of", "ListUserGrants", "user", chosen.name)
    users = {f"user/{user.name}": user for user in model.users} | {"anonymous": ANONYMOUS}  # the last of each name
    for bucket in model.buckets:
        grants = review("who", "ListBucketGrants", "bucket", bucket)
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
