"""Requests for buckets and multipart uploads stay within a number of Raft proposals, and wait for no audit batch.

Each proposal of a lone client costs one sync. Unlike time, that number does not depend on the machine.
"""

import json

import pytest

from tests.support.daemons.metered import run_metered_node

pytestmark = [pytest.mark.integration, pytest.mark.slow]
REQUESTS = 30


def use_bucket(s3, name):
    s3.create_bucket(Bucket=name)
    s3.put_object(Bucket=name, Key="a", Body=b"x")
    s3.delete_object(Bucket=name, Key="a")
    s3.delete_bucket(Bucket=name)


def set_policy(s3, name):
    statement = {"Sid": name, "Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectAcl"}
    policy = {"Version": "2012-10-17", "Statement": [{**statement, "Resource": "arn:aws:s3:::kept/*"}]}
    s3.put_bucket_policy(Bucket="kept", Policy=json.dumps(policy))


def upload_one_part(s3, name):
    upload = {"Bucket": "kept", "Key": name}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})


def list_buckets(s3, _name):
    s3.list_buckets()


PROPOSALS = {use_bucket: 6, set_policy: 1, upload_one_part: 3, list_buckets: 0}


def test_requests_take_no_needless_proposal(tmp_path):
    with run_metered_node(tmp_path) as (meter, s3):
        s3.create_bucket(Bucket="kept")

        for send, expected in PROPOSALS.items():
            with meter.profiled() as calls:
                for number in range(REQUESTS):
                    send(s3, f"test{number}")
            proposals = calls["dwd/meta/codec.py:encode_envelope"] - calls["dwd/meta/core/audit/apply.py:_append"]
            assert proposals // REQUESTS == expected, send.__name__  # the division drops the background work
            assert not calls["dwd/features/audit/recording/recorder.py:record"], send.__name__
