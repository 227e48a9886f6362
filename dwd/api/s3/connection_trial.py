"""Answers the request with which a node tries whether clients can reach its S3 listener.

The answer names the bucket that the request addresses. No key is looked up and nothing is read, so a trial leaves no
trace in the audit log or in the limits on guessing. It shows only what an error response shows to anyone.
A node that is out of service answers too, so that a region can be tried before a failback.
"""

from collections.abc import Mapping

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.exchange import Reply
from dwd.objects.s3protocol.encoding import encode

TRIAL_HEADER = "x-dwd-connection-trial"


def is_trial(method: str, headers: Mapping[str, str]) -> bool:
    return method == "HEAD" and TRIAL_HEADER in headers


def answer_trial(head: RequestHead) -> Reply:
    return Reply(status=204, headers={TRIAL_HEADER: f"/{encode(head.bucket)}"})
