"""A cluster with an LDAP directory, as its people and its admin reach it."""

import re
from contextlib import closing
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlencode

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.support.daemons.directories import (
    BASE,
    LOOKUP,
    LOOKUP_WORD,
    WORD,
    group_dn,
    user_of,
)
from tests.support.daemons.harness import Ran, run, until
from tests.support.daemons.install import Node


class Site:
    """One cluster, as its users and its admin reach it."""

    def __init__(self, cluster: Any) -> None:
        self.cluster, self.root = cluster, cluster.root
        is_node = isinstance(cluster, Node)
        self.s3 = cluster.s3 if is_node else cluster.node("n1")["s3"]
        self.region = (cluster.s3_settings() if is_node else cluster.document["s3"])["region"]

    def do(self, *arguments: str) -> Any:
        return self.cluster.dwctl(*arguments).good().json

    def connect(self, *options: str) -> Ran:
        (file := self.root / "lookup").write_text(LOOKUP_WORD + "\r\n")
        fixed = (f"--bind-dn={LOOKUP}", f"--password-file={file}", f"--user-base={BASE}", "--sync-every=1s")
        return self.cluster.dwctl("ldap", "set", *fixed, *options)

    def set_up(self, *options: str, staff: str = group_dn("staff")) -> None:
        self.do("bucket", "create", "bkt")
        self.connect(*options).good()
        self.do("ldap", "attach", staff, "--policy=readwrite")

    def assume(self, name: str, word: str = WORD, **more: str) -> dict[str, str]:
        query = urlencode({"Action": "AssumeRoleWithLDAPIdentity", "LDAPUsername": name, "LDAPPassword": word, **more})
        return dict(re.findall(r"<(\w+)>([^<]+)<", send(self.s3, "POST", f"/?{query}")[1]))

    def sign_in(self, name: str, **more: str) -> Credentials:
        answer = self.assume(name, **more)
        assert "SessionToken" in answer, answer
        return Credentials(answer["AccessKeyId"], answer["SecretAccessKey"], answer["SessionToken"])

    def create_key(self, name: str) -> Credentials:
        self.sign_in(name)
        key = self.do("key", "create", user_of(name))
        return Credentials(key["id"], key["secret"])

    def allows(self, credentials: Credentials) -> bool:
        request = AWSRequest("GET", f"http://{self.s3}/bkt")
        S3SigV4Auth(credentials, "s3", self.region).add_auth(request)
        status, text = send(self.s3, "GET", "/bkt", dict(request.headers))
        assert status in {200, 400, 403}, text
        return status == 200

    def wait_for_end(self, credentials: Credentials) -> None:
        until("access ends", lambda: not self.allows(credentials), seconds=20)

    def wait_for_error(self, text: str) -> None:
        until(f"the sync reports {text}", lambda: re.search(text, self.do("ldap", "show")["sync_error"]), seconds=30)

    def run_as(self, name: str, *arguments: str) -> Ran:
        home = str(self.root / name)
        return run(
            "dwctl.main", *arguments, "--json", env={"XDG_CONFIG_HOME": home, "XDG_STATE_HOME": home}, stdin=WORD
        )

    def log_in(self, name: str, *options: str) -> Ran:
        return self.run_as(name, "login", f"http://{self.cluster.admin}", f"--user={name}", *options)


def send(address: str, method: str, target: str, headers: dict[str, str] | None = None) -> tuple[int, str]:
    with closing(HTTPConnection(address, timeout=60)) as connection:
        connection.request(method, target, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.read().decode()
