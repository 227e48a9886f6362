"""A node whose console is open to users, each of whom has a home folder in the bucket `homes`."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.console.visitor import Visitor
from tests.support.daemons.clients import client_at
from tests.support.daemons.install import Node

OBJECT_ACTIONS = ["s3:GetObject", "s3:GetObjectVersion", "s3:PutObject", "s3:DeleteObject"]


def home_policy(variable: str = "${aws:username}") -> str:
    listing = {"Action": ["s3:ListBucket", "s3:ListBucketVersions"], "Resource": "arn:aws:s3:::homes"}
    statements = [
        {"Effect": "Allow", **listing, "Condition": {"StringLike": {"s3:prefix": f"{variable}/*"}}},
        {"Effect": "Allow", "Action": OBJECT_ACTIONS, "Resource": f"arn:aws:s3:::homes/{variable}/*"},
    ]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def create_own_key(visitor: Visitor, **fields: str) -> dict[str, str]:
    """Returns the new key as the fields of the sign-in form."""
    answer = visitor.post("/ui/my-keys", action="create", **fields)
    assert answer.status == 200, answer.text
    return dict(zip(("user", "key"), re.findall(r"=(\S+)", answer.json["secret"]), strict=True))


class Company:
    def __init__(self, node: Node) -> None:
        self.node, self.origin = node, f"http://{node.admin}"
        self.s3 = client_at(node.s3_settings(), f"http://{node.s3}", read_seconds=60)
        for bucket in ("homes", "payroll"):
            self.s3.create_bucket(Bucket=bucket)
            self.s3.put_object(Bucket=bucket, Key="boss/salaries.txt", Body=b"confidential")
        self.s3.put_bucket_versioning(Bucket="homes", VersioningConfiguration={"Status": "Enabled"})
        self.do("policy", "set", "home", self.write(home_policy()))
        self.do("user", "create", "ann")
        self.do("policy", "attach", "home", "--user=ann")

    def do(self, *words: str):
        return self.node.dwctl(*words).good().json

    def write(self, text: str) -> str:
        (path := self.node.root / "argument").write_text(text)
        return str(path)

    def create_key(self, *options: str, user: str = "ann") -> dict[str, str]:
        made = self.do("key", "create", user, *options)
        return {"user": made["id"], "key": made.get("secret", "")}

    def sign_in(self, key: dict[str, str]) -> Visitor:
        return Visitor(self.origin).sign_in(**key)

    def client(self, key: dict[str, str]):
        keys = {**self.node.s3_settings(), "access_key": key["user"], "secret_key": key["key"]}
        return client_at(keys, f"http://{self.node.s3}")


@contextmanager
def running_company(root: Path, settings: str = "") -> Iterator[Company]:
    node = Node(root, extra=f"[console]\nusers = true\n{settings}")
    node.init()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        yield Company(node)
