"""Two regions and a witness behind the HAProxy of deploy/haproxy, with clients that never try again."""

import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from botocore.exceptions import ClientError

from tests.partitions.hosts import Host, sent_by
from tests.partitions.results import Result
from tests.support.daemons.balancer import Writers, balancing
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import clock, until

BUCKET = "app"
FAILOVER_SECONDS_MAX = 30
"""With the 17 s that a lease is waited for."""


def play(root: Path) -> Iterator[Result]:
    with ExitStack() as stack:
        world = Regions(root, stack)
        yield world.planned()
        yield world.all_apart()
        yield world.cut_off("divert")
        yield world.cut_off("refuse-writes")
        yield world.same_name()
        yield world.old_disks()
        yield world.rebuilt()


class Regions:
    """`home` is the region that the balancer sends the clients to while both serve, and `away` is the other."""

    def __init__(self, root: Path, stack: ExitStack) -> None:
        names = enumerate(("eu", "us", "ap"), 1)
        eu, us, self.witness = self.hosts = [Host(root, name, f"10.77.{number}.1", stack) for number, name in names]
        for host in self.hosts:
            host.init()
            host.start()
        until("three clusters serve", lambda: all(host.passes("ready") for host in self.hosts), seconds=120)
        eu.dwctl("region", "init", "eu", "--endpoint", eu.regions, "--yes").good()
        _enter(us, eu)
        _enter(self.witness, eu, "--witness")
        self.s3 = eu.s3_settings()
        self.at(eu).create_bucket(Bucket=BUCKET)
        until("us has the bucket", lambda: us.passes("region") and self.at(us).head_bucket(Bucket=BUCKET), seconds=120)
        nodes = {host.name: {"s3": host.s3, "admin": host.admin} for host in (eu, us)}
        self.balancer = stack.enter_context(balancing(root, "regions", nodes))
        self._all_serve()
        client_at(self.s3, self.balancer.url).head_bucket(Bucket=BUCKET)
        self.home, self.away = (eu, us) if int(self.balancer.server("eu")["stot"]) else (us, eu)

    def at(self, host: Host):
        return client_at(self.s3, f"http://{host.s3}")

    def planned(self) -> Result:
        with Writers(self.s3, self.balancer.url, BUCKET, prefix="planned/") as writers:
            for words in 3 * (("region", self.home.name, "--to", self.away.name), ("back", self.home.name)):
                self.home.dwctl("failover", *words, "--yes").good()
                writers.await_more(100)
        return self._result("3 planned failovers and back", writers, writers.failed[:3])

    def all_apart(self) -> Result:
        with Writers(self.s3, self.balancer.url, BUCKET, prefix="apart/") as writers:
            for host in self.hosts:
                host.drop(sent_by(*self.hosts))
            until("no region passes", lambda: {self.balancer.server(one)["status"] for one in ("eu", "us")} == {"DOWN"})
            writers.await_more(100)
        return self._result("all regions cut apart", writers, writers.failed[:3])

    def cut_off(self, chosen: str) -> Result:
        home, away, wrong = self.home, self.away, []
        home.dwctl("settings", "set", "regions.when_cut_off", chosen, "--yes").good()
        with Writers(self.s3, self.balancer.url, BUCKET, prefix=f"{chosen}/") as writers:
            writers.await_more(200)
            home.drop(sent_by(away, self.witness))
            for host in (away, self.witness):
                host.drop(sent_by(home))
            writers.await_more(40)
            began = clock.monotonic()
            away.dwctl("failover", "region", home.name, "--to", away.name, "--unplanned", "--yes").good()
            if (took := clock.monotonic() - began) > FAILOVER_SECONDS_MAX:
                wrong.append(f"the failover took {took:.0f} s")
            if self._takes_a_write(home) != (chosen == "divert"):
                wrong.append(f"after the failover, {home.name} does not treat a write as {chosen} says")
            until("the balancer lets go", lambda: self.balancer.server(home.name)["status"] == "DOWN")
            writers.await_more(40)
        only_there = len(self._keys(home) - self._keys(away))
        if not self._record()["at_least"]:
            wrong.append("the RPO is said to be known while the region is away")
        for host in self.hosts:
            host.drop()
        record = until(
            "the region has returned", lambda: (one := self._record())["returned_unix_ms"] and one, seconds=180
        )
        # An object that had just arrived may be counted too: its acknowledgement was lost.
        if record["at_least"] or not only_there <= record["changes_at_risk"] <= only_there + 10:
            wrong.append(f"{only_there} objects existed only there, and the history says: {record}")
        away.dwctl("failover", "back", home.name, "--yes").good()
        more = f"; {only_there} only there, {record['changes_at_risk']} counted, RPO {record['rpo_seconds']:.1f} s"
        return self._result(
            f"region cut off, {chosen}", writers, wrong + (writers.failed[:3] if chosen == "divert" else []), more
        )

    def same_name(self) -> Result:
        home, away, wrong = self.home, self.away, []
        with Writers(self.s3, self.balancer.url, BUCKET, prefix="same-name/") as writers:
            home.drop(sent_by(away))
            away.drop(sent_by(home))
            for host in (home, away):
                self.at(host).create_bucket(Bucket="daily")
                self.at(host).put_object(Bucket="daily", Key=host.name, Body=b"x")
            self._all_serve()
            both = {home.name, away.name}
            until("the buckets are one", lambda: self._keys(home, "daily") == self._keys(away, "daily") == both)
            for words in (("region", home.name, "--to", away.name), ("back", home.name)):
                home.dwctl("failover", *words, "--yes").good()
        return self._result("one bucket made on both sides of a cut", writers, wrong + writers.failed[:3])

    def old_disks(self) -> Result:
        """The region without clients goes back, since what it had not sent would be lost with its disks."""
        home, away, copy, wrong = self.home, self.away, self.away.root / "old", []
        with Writers(self.s3, self.balancer.url, BUCKET, prefix="old-disks/") as writers:
            away.kill()
            shutil.copytree(away.data, copy)
            away.start()
            self.balancer.await_up(away.name)
            for key in (home.name, away.name):
                self.at(home).delete_object(Bucket="daily", Key=key)
            until("the bucket is deleted", lambda: self.at(home).delete_bucket(Bucket="daily"))
            until("it is gone in both", lambda: len(self.at(away).list_buckets()["Buckets"]) == 1)
            before = self._keys(away)
            away.kill()
            shutil.rmtree(away.data)
            copy.rename(away.data)
            began = clock.monotonic()
            away.start()
            until("it has caught up", lambda: away.passes("region"), seconds=180)
            more = f"; ready {clock.monotonic() - began:.0f} s after its start"
            if lost := before - self._keys(away):
                wrong.append(f"it is ready, and lacks {len(lost)} objects that it had")
            writers.await_more(100)
        wrong += [
            f"the bucket is back in {one.name}" for one in (home, away) if self.at(one).list_buckets()["Buckets"][1:]
        ]
        return self._result("region started on old disks", writers, wrong + writers.failed[:3], more)

    def rebuilt(self) -> Result:
        home, away = self.home, self.away
        before, wrong = self._keys(away), []
        home.destroy()
        with Writers(self.s3, self.balancer.url, BUCKET, prefix="rebuilt/") as writers:
            away.dwctl("failover", "region", home.name, "--to", away.name, "--unplanned", "--yes").good()
            away.dwctl("region", "remove", home.name, "--force", "--yes").good()
        home.init()
        home.start()
        until("the new cluster serves", lambda: home.passes("ready"), seconds=120)
        _enter(home, away)
        if missing := before - self._keys(home):
            wrong.append(f"the new region lacks {len(missing)} objects")
        return self._result("region destroyed and rebuilt", writers, wrong)

    def _takes_a_write(self, host: Host) -> bool:
        try:
            self.at(host).put_object(Bucket=BUCKET, Key="late", Body=b"x")
        except ClientError:
            return False
        return True

    def _record(self):
        return self.away.dwctl("failover", "history").good().json["failovers"][0]

    def _keys(self, host: Host, bucket: str = BUCKET) -> set[str]:
        pages = self.at(host).get_paginator("list_objects_v2").paginate(Bucket=bucket)
        return {one["Key"] for page in pages for one in page.get("Contents", ())}

    def _all_serve(self) -> None:
        for host in self.hosts:
            host.drop()
        for name in ("eu", "us"):
            self.balancer.await_up(name)

    def _result(self, fault: str, writers: Writers, wrong: list[str], more: str = "") -> Result:
        self._all_serve()
        until("the regions are level", lambda: self.home.dwctl("geo", "sync", "--wait").good(), seconds=180)
        for client in (self.at(self.home), self.at(self.away)):
            for key, size in writers.written.items():
                if client.get_object(Bucket=BUCKET, Key=key)["Body"].read() != content(key, size):
                    wrong.append(f"{key} reads differently")
        seen = f"{len(writers.failed)} of {len(writers.failed) + len(writers.written)} writes failed{more}"
        return Result(fault=fault, gap_seconds=writers.longest_gap_seconds, seen=seen, wrong=tuple(wrong))


def _enter(host: Host, inviter: Host, *role: str) -> None:
    token = host.root / "token"
    token.write_text(inviter.dwctl("region", "invite", host.name, *role).good().json["token"])
    host.dwctl("region", "join", "--token-file", str(token), "--endpoint", host.regions, "--yes").good()
