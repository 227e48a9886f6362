"""Steers what schemathesis sends: often to things that exist, never to other machines or against its own token.

It runs in the environment of the clients, without the project.
"""

import os
import zlib
from typing import Any

import schemathesis

OWN_TOKEN = os.environ["FUZZ_TOKEN"].rpartition("_")[0]
KNOWN = {
    **dict.fromkeys(("bucket", "key", "user", "region"), "known"),
    "node": "n1",
    "group": 1,
    "holder": "bucket",
    "kind": "scrub",
    "role": "auditor",
    "profile": "none",
}
NAMED = tuple(f"/api/v1/{things}" for things in ("buckets", "named-keys", "quotas", "regions", "tokens", "users"))
NOWHERE = {
    "endpoint": "http://127.0.0.1:1",
    "places": ["127.0.0.1:1"],
    "hook": "http://127.0.0.1:1",
    "endpoints": ["127.0.0.1:1"],
}
"""Takes the place of what the node would dial."""


@schemathesis.hook
def before_call(_context: Any, case: Any, _kwargs: Any) -> None:
    path, body = case.path_parameters or {}, case.body if isinstance(case.body, dict) else {}
    if path.get("id") == OWN_TOKEN:
        path["id"] = "another"
    body.update({name: place for name, place in NOWHERE.items() if body.get(name)})
    if case.method != "DELETE" and zlib.crc32(ascii((path, case.query, case.body)).encode()) % 3:
        known = {**KNOWN, "name": "known"} if case.path.startswith(NAMED) else KNOWN
        for values in (path, case.query or {}, body):
            values.update({name: value for name, value in known.items() if name in values})
        for name in path:
            body.pop(name, None)  # a body that contradicts its path gets no further
