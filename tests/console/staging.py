"""Gives a cluster something to show on every page of the console."""

from tests.support.daemons.clients import Anywhere, content
from tests.support.daemons.harness import Cluster

MARKUP_KEY = "\"'><img src=x onerror=alert(1)>{{7*7}}.html"


def stage(cluster: Cluster) -> None:
    s3 = Anywhere(cluster)
    cluster.dwctl("bucket", "create", "photos").good()
    for key, size in {MARKUP_KEY: 300_000, "2026/lisbon.jpg": 2_500_000, "notes.txt": 900}.items():
        s3.put("photos", key, content(key, size))
    cluster.dwctl("bucket", "survive", "photos", "node").good()
    cluster.dwctl("incident", "open", MARKUP_KEY).good()
    cluster.dwctl("compliance", "review", "open", "--yes").good()
    cluster.wait_whole()  # this is a job
