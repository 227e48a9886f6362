"""Who can see, restore and destroy the trash and other protections, on a real daemon."""

import json
import re
from urllib.parse import quote

import pytest
from botocore.exceptions import ClientError

from tests.console.company import home_policy, running_company
from tests.console.staging import MARKUP_KEY

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
PAGE = "/ui/buckets/shared/trash"


@pytest.fixture
def company(tmp_path, monkeypatch):
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    with running_company(tmp_path) as made:
        made.s3.create_bucket(Bucket="shared")
        yield made


def put_and_delete(company, key, **options):
    company.s3.put_object(Bucket="shared", Key=key, Body=b"content", **options)
    company.s3.delete_object(Bucket="shared", Key=key)


def list_tokens(company):
    entries = map(json.loads, company.node.dwctl("trash", "list", "shared").good().out.splitlines())
    return {entry["key"]: quote(f"{entry['id']}:{entry['key']}") for entry in entries}


def restore_folder(user, page):
    fields = {"since": "1h"}
    while (reply := user.post(page, action="restore-folder", **fields)).status == 200 and reply.json["repeat_with"]:
        fields |= reply.json["repeat_with"]
    return reply.status


def test_user_restores_only_what_they_may_read_and_write(company):
    put_and_delete(company, "both-earlier")
    tokens, own, arn = list_tokens(company), f"both{MARKUP_KEY.replace('/', '')}\n", "arn:aws:s3:::shared"
    company.s3.delete_bucket(Bucket="shared")
    company.s3.create_bucket(Bucket="shared")
    statements = [
        {
            "Effect": "Allow",
            "Action": "s3:ListBucket",
            "Resource": arn,
            "Condition": {"StringEquals": {"s3:prefix": "", "s3:delimiter": "/"}},
        },
        {"Effect": "Allow", "Action": "s3:GetObject", "Resource": [f"{arn}/both*", f"{arn}/read"]},
        {"Effect": "Allow", "Action": "s3:PutObject", "Resource": [f"{arn}/both*", f"{arn}/write"]},
        {
            "Effect": "Deny",
            "Action": "s3:GetObject",
            "Resource": "*",
            "Condition": {"StringEquals": {"s3:ExistingObjectTag/secret": "yes"}},
        },
    ]
    company.do("policy", "set", "home", company.write(json.dumps({"Version": "2012-10-17", "Statement": statements})))
    for key in (own, "read", "write", "both/unlisted"):
        put_and_delete(company, key)
    put_and_delete(company, "both-tagged", Tagging="secret=yes")
    tokens |= list_tokens(company)
    ann = company.sign_in(company.create_key())

    def restore(key):
        return ann.post(PAGE, action="restore", **{"selected.1": tokens[key]}).status

    assert re.findall(r'name="selected.1" value="(.*?)"', ann.get(PAGE).html) == [tokens[own]]
    assert ann.get(f"{PAGE}?prefix=both/").status == ann.get("/ui/buckets/payroll/trash").status == 403
    assert [restore(key) for key in ("read", "write", "both-tagged", "both-earlier")] == [403, 404, 404, 404]
    assert [restore(own), restore(own)] == [200, 200]
    company.s3.delete_object(Bucket="shared", Key=own)
    assert restore_folder(ann, PAGE) == 200
    assert [row["Key"] for row in company.s3.list_objects_v2(Bucket="shared")["Contents"]] == [own]
    assert "selected.1" not in ann.get(PAGE).html
    (job,) = (row for row in company.do("job", "list", "--all")["jobs"] if row["kind"] == "trash.restore")
    assert (job["asked_by"], job["result"]) == ("user/ann", "Restored 1 file.")


def test_next_user_of_a_name_neither_sees_nor_restores_the_leavers_files(company):
    home = company.write(home_policy().replace("homes", "shared"))
    company.do("policy", "set", "home", home)
    page = f"{PAGE}?prefix=ann/"
    put_and_delete(company, "ann/payslip")
    assert "payslip" in company.sign_in(company.create_key()).get(page).html
    company.do("user", "delete", "ann", "--yes")
    company.do("user", "create", "ann")
    company.do("policy", "attach", "home", "--user=ann")
    put_and_delete(company, "ann/notes")
    ann, tokens = company.sign_in(company.create_key()), list_tokens(company)
    assert re.findall(r'name="selected.1" value="(.*?)"', ann.get(page).html) == [tokens["ann/notes"]]
    statuses = [
        ann.post(page, action="restore", **{"selected.1": tokens[f"ann/{key}"]}).status for key in ("payslip", "notes")
    ]
    assert statuses == [404, 200]
    assert restore_folder(ann, page) == 200
    assert [row["Key"] for row in company.s3.list_objects_v2(Bucket="shared")["Contents"]] == ["ann/notes"]
    company.do("user", "delete", "ann", "--yes")
    company.do("user", "create", "ann")
    company.do("bucket", "set", "shared", "--owner=ann")
    put_and_delete(company, "ann/draft")
    html = company.sign_in(company.create_key()).get(page).html
    assert ("draft" in html, "payslip" in html) == (True, False)


def test_removing_protection_waits_on_every_route(company, tmp_path):
    def run(line):
        return company.node.dwctl(*line.split())

    put_and_delete(company, "a")
    recipient = run(f"backup keygen {tmp_path / 'backup-key'}").good().json["recipient"]
    for line in (
        f"backup repo add vault {tmp_path / 'vault'} --recipient {recipient}",
        "backup policy set nightly --repo vault --rpo 1d",
        "bucket set homes --object-lock governance:30d",
        f"operator add bob --role admin --out {tmp_path / 'bob'}",
        "settings set approvals.delay 1h",
        "backup repo schedule vault content daily",
        "settings set trash.period 14d",
    ):
        run(line).good()
    for line in (
        "trash purge shared a --yes",
        "compliance enable soc2 --bucket shared --yes",
        "settings rollback --yes",
        "backup repo schedule vault content monthly",
        "backup policy set nightly --rpo 3650d",
        "alert rules disable BackupLate",
    ):
        assert "approval.required" in run(line).err, line
    with pytest.raises(ClientError, match="default retention"):
        company.s3.put_object_lock_configuration(
            Bucket="homes", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"}
        )

    cluster = run("export").good().json
    cluster["buckets"]["homes"]["object_lock"]["days"] = 1
    cluster["bucket_settings"] = {"trash.period@bucket/payroll": "off"}
    apply = f"apply -f {company.write(json.dumps(cluster))} --yes"
    requests = json.loads(run(apply).err.splitlines()[-1])["error"]["fields"]["approval"]
    assert len(requests.split()) == 2
    run(f"approval approve {requests} --context {tmp_path / 'bob/cluster.json'}").good()
    run(apply).good()

    company.s3.delete_bucket(Bucket="shared")
    assert run("trash restore shared --since 1h --yes").good().json["result"] == "1 entry: 1 restored"
    assert company.s3.get_object(Bucket="shared", Key="a")["Body"].read() == b"content"
