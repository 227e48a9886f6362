"""Runs testdata/access/*.txt: who may do what with a bucket and the objects in it.

bucket NAME owner=USER [ownership=O] [acl=CANNED] [block=acls,ignore,policy,restrict]    a fresh one, without a policy
allow JSON | deny JSON       one more statement, without its Effect; says whether the policy is public
policy JSON                  a whole document
object KEY owner=USER [acl=CANNED] [tag:NAME=VALUE]...     what `ask` finds at KEY
ask WHO ACTION [KEY] [FACT=VALUE]...    WHO: a user, admin, nobody, or a service with dots in its name
    facts: from=ADDRESS, tls=1.3, at=DATE, header:NAME=VALUE, query:NAME=VALUE, said:KEY=VALUE (by the cluster itself)
"""

import json
import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.work import run_to_completion
from dwd.objects.access.acl import Canned, canned_acl
from dwd.objects.access.actions import match_actions
from dwd.objects.access.decide import BucketRules, ObjectRules, Request, decide_access
from dwd.objects.access.document import read_policy
from dwd.objects.access.facts import RequestFacts, build_condition_context, existing_tag_keys
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.principals import Principal
from dwd.objects.access.public import PublicAccessBlock, is_public_policy
from dwd.objects.access.values import read_date
from tests.support.raft.scenario import parse, write

FILES = sorted((Path(__file__).parent / "testdata" / "access").glob("*.txt"))
assert FILES
VERSION = "2012-10-17"


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_decisions_read_as_written_when_asked(path: Path, rewrite: bool) -> None:
    text = path.read_text()
    blocks, scenario = parse(text), Scenario()
    for block in blocks:
        block.output = scenario.run(block.command)
    played = write(blocks)
    if rewrite:
        path.write_text(played)
    else:
        assert played.splitlines() == text.splitlines()


class Scenario:
    def __init__(self) -> None:
        self.bucket = ""
        self.rules = BucketRules(owner="")
        self.statements: list[object] = []
        self.objects: dict[str, tuple[ObjectRules, dict[str, str]]] = {}

    def run(self, command: str) -> list[str]:
        name, _, rest = command.partition(" ")
        try:
            return [getattr(self, f"do_{name}")(rest)]
        except InvalidArgument as error:
            hint = f"; {error.hint}" if error.hint and not error.hint.startswith("bucket.policy takes") else ""
            facts = {name: value for name, value in error.fields.items() if name not in {"field", "allowed"}}
            return [f"{error.message} {facts or ''}{hint}".rstrip()]

    def do_bucket(self, rest: str) -> str:
        self.bucket, *options = rest.split()
        told = dict(option.split("=") for option in options)
        blocked = told.get("block", "").split(",")
        self.rules = BucketRules(
            owner=told["owner"],
            ownership=Ownership(told.get("ownership", "BucketOwnerEnforced")),
            acl=canned_acl(Canned(told.get("acl", "private")), told["owner"], told["owner"]),
            block=PublicAccessBlock(
                block_public_acls="acls" in blocked,
                ignore_public_acls="ignore" in blocked,
                block_public_policy="policy" in blocked,
                restrict_public_buckets="restrict" in blocked,
            ),
        )
        self.statements, self.objects = [], {}
        return "ok"

    def do_allow(self, rest: str) -> str:
        return self._add("Allow", rest)

    def do_deny(self, rest: str) -> str:
        return self._add("Deny", rest)

    def _add(self, effect: str, statement: str) -> str:
        wanted = [*self.statements, {"Effect": effect, **json.loads(statement)}]
        said = self.do_policy(json.dumps({"Version": VERSION, "Statement": wanted}))
        self.statements = wanted
        return said

    def do_policy(self, document: str) -> str:
        policy = run_to_completion(read_policy(document.encode(), self.bucket))
        public = is_public_policy(policy)
        self.rules = replace(self.rules, policy=policy, policy_is_public=public)
        return "public" if public else "not public"

    def do_object(self, rest: str) -> str:
        key, *options = rest.split()
        told = dict(option.split("=") for option in options)
        owner = told.pop("owner")
        acl = canned_acl(Canned(told.pop("acl", "private")), owner, self.rules.owner)
        tags = {name.removeprefix("tag:"): value for name, value in told.items()}
        self.objects[key] = (ObjectRules(owner=owner, acl=acl), tags)
        return "ok"

    def do_ask(self, rest: str) -> str:
        who, action, *more = shlex.split(rest)
        key = more.pop(0) if more and "=" not in more[0] else None
        found, tags = self.objects.get(key or "", (None, {}))
        principal = principal_of(who)
        said = {**existing_tag_keys(tags), **said_of(more)}
        context = build_condition_context(facts_of(more), principal, self.rules.owner, said)
        (wanted,) = match_actions(f"s3:{action}")
        request = Request(action=wanted, principal=principal, context=context, bucket=self.bucket, key=key, found=found)
        return str(decide_access(request, self.rules))


def principal_of(who: str) -> Principal:
    if "." in who:
        return Principal(service=who)
    return Principal(user="" if who == "nobody" else who, admin=who == "admin")


def facts_of(words: list[str]) -> RequestFacts:
    told = dict(word.split("=", 1) for word in words)
    headers = {name[7:]: value for name, value in told.items() if name.startswith("header:")}
    query = {name[6:]: value for name, value in told.items() if name.startswith("query:")}
    return RequestFacts(
        address=told.get("from", "192.0.2.1"),
        tls_version=told.get("tls", ""),
        unix_ms=int((read_date(told.get("at", "2026-01-01T00:00:00Z")) or 0) * 1_000),
        headers=headers,
        query=query,
    )


def said_of(words: list[str]) -> dict[str, tuple[str, ...]]:
    told = dict(word.split("=", 1) for word in words)
    return {name[5:]: (value,) for name, value in told.items() if name.startswith("said:")}
