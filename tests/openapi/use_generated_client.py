"""Calls a node through the package `dwd_client` that openapi-python-client generated. Takes ADDRESS and $TOKEN."""

import io
import os
import sys

from dwd_client import AuthenticatedClient, models, types
from dwd_client.api.admin import cluster_status, create_bucket, get_bucket, get_user
from dwd_client.api.audit import query_audit
from dwd_client.api.blobs import get_blob, put_blob
from dwd_client.api.iam import create_iam_role, get_iam_role
from dwd_client.api.jobs import start_job, watch_job

client = AuthenticatedClient(f"http://{sys.argv[1]}", token=os.environ["TOKEN"], httpx_args={"trust_env": False})
assert len(cluster_status.sync(client=client).nodes) == 1
create_bucket.sync(client=client, body=models.CreateBucketRequest(name="generated"))
put_blob.sync("generated", "a/ü.txt", client=client, body=types.File(io.BytesIO(b"tea")))
assert get_blob.sync_detailed("generated", "a/ü.txt", client=client).content == b"tea"
assert get_bucket.sync("generated", client=client).objects == 1
assert get_bucket.sync("missing", client=client).code == "objects.no_such_bucket"
assert get_user.sync("admin", client=client).admin
role = create_iam_role.sync(client=client, body=models.CreateIamRoleRequest(name="generated", users=["admin"]))
assert get_iam_role.sync(role.name, client=client) == role
started = start_job.sync(client=client, body=models.StartJobRequest(kind="cluster.verify"))
assert '"state":"done"' in watch_job.sync(started.job, client=client)
assert query_audit.sync(client=client, filter_bucket="never-used").records == []
