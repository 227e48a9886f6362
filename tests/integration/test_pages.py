"""The tutorial and the how-to pages, typed as they stand. What a page leaves to its reader's hands is done here."""

import json
import re
import shutil
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.integration.reader import CONFIG, SETTINGS, Machines, Reader
from tests.support.daemons.harness import until
from tests.support.fakes.mail_server import MailServer
from tests.support.fakes.vendors import Hook, OpsGenie, PagerDuty, Slack

pytestmark = pytest.mark.campaign
PICTURES = "mkdir -p pictures/a && for n in 1 2 3 4; do head -c 300000 /dev/urandom > pictures/a/$n.jpg; done"
PROBE_N2 = "curl -s -o /dev/null -w '%{http_code}' http://10.0.0.2:7490/health/ready"


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with closing(Machines(tmp_path)) as made:
        yield made


@pytest.fixture
def three(machines: Machines) -> Machines:
    """A cluster of three nodes whose bucket `photos` holds the directory `pictures`."""
    machines.found(3)
    settle(machines, devices=3)
    machines.run(f"{PICTURES} && dwctl bucket create photos && dwctl object cp -r pictures dwd://photos/2019")
    return machines


def ask(machines: Machines, words: str) -> Any:
    return json.loads(machines.run(f"dwctl {words} --json | cat"))


def settle(machines: Machines, *, devices: int) -> None:
    def look() -> bool:
        placed = [one for one in ask(machines, "layout show")["devices"] if one["state"] != "waiting"]
        groups = ask(machines, "status")["groups"]
        return len(placed) >= devices and all(sum(m["role"] == "voter" for m in g["members"]) >= 3 for g in groups)

    until("the layout has the devices, and the groups their voters", look)
    machines.run("dwctl wait cluster=healthy heal=done")


def require_pictures(machines: Machines) -> None:
    machines.run("rm -rf back && dwctl object cp -r dwd://photos/2019 back && diff -r pictures back")


def test_tutorial_works_as_it_is_written(machines: Machines) -> None:
    Reader(machines, "tutorial.md").through()


def test_pages_about_buckets_work_as_they_are_written(three: Machines) -> None:
    for name in (
        *("give-an-application-access", "set-quotas", "size-a-cluster", "choose-a-profile", "encrypt-a-bucket"),
        *("scrub-the-disks", "query-past-metrics", "copy-a-directory", "share-or-restore-an-object", "empty-a-bucket"),
    ):
        Reader(three, name).through()


def test_page_about_the_cost_of_a_failure_works_as_it_is_written(three: Machines) -> None:
    Reader(three, "find-out-what-a-failure-would-cost").through()


def test_page_about_queries_over_files_works_as_it_is_written(three: Machines) -> None:
    Reader(three, "query-files").through()


def test_pages_about_objectives_work_as_they_are_written(three: Machines) -> None:
    three.run(f"cp {Path(__file__).parents[2] / 'deploy' / 'slo.yaml'} slo.yaml")
    Reader(three, "set-objectives").through()
    Reader(three, "explain-an-error-budget").through()
    three.run("head -c 4 slo.pdf | grep %PDF")


def test_page_about_verifying_the_trail_works_as_it_is_written(three: Machines) -> None:
    page = Reader(three, "verify-the-audit-log")
    page.values = {"1042": "1", " --follow": "", "2026-01-01": "1d"}
    page.through()


def test_pages_about_data_classes_work_as_they_are_written(three: Machines) -> None:
    Reader(three, "classify-data").through()
    three.run("head -c 2000000 /dev/urandom > notes.txt && dwctl object put records 2019/notes.txt notes.txt")
    page = Reader(three, "retain-and-dispose-of-data")
    page.through("certificate list")
    page.values["j142"] = ask(three, "compliance certificate list")["disposals"][0]["job"]
    page.through()


def test_page_about_scripts_works_as_it_is_written(three: Machines) -> None:
    Reader(three, "script-dwctl").through()


def test_pages_about_keys_and_certificates_work_as_they_are_written(three: Machines) -> None:
    Reader(three, "add-an-operator").through()
    page = Reader(three, "rotate-keys")
    three.run("dwctl user create ann")
    page.values["DWAKEXAMPLE"] = ask(three, "key create ann")["id"]
    page.through()
    page = Reader(three, "rotate-the-certificate-authority")
    page.values = {
        "within 60": "within 0",
        "0123456789abcdef": ask(three, "cluster authority show")["authorities"][0]["name"],
    }
    page.through()
    page = Reader(three, "recover-from-expired-certificates")
    page.skip_to("operator-issue")  # the rest takes a certificate that has expired, as in test_identities.py
    page.through()
    Reader(three, "migrate-the-files-of-a-node").through()
    page = Reader(three, "use-a-load-balancer")
    three.configure("n2", page.settings)
    Reader(three, "upgrade-by-hand").through("node list")  # it checks the settings of n2, and restarts it
    until("n2 is ready", lambda: "200" in three.run(PROBE_N2))
    page.through()
    Reader(three, "serve-s3-over-tls").through()
    require_pictures(three)


def test_pages_about_disks_work_as_they_are_written(three: Machines) -> None:
    def read(topic: str) -> Reader:
        page = Reader(three, topic)
        for command in ("add n2", "replace 5f0c1d2e"):  # the operator names a path of another machine
            page.values[f"{command} /var/lib/dwd"] = f"{command} {three.path('n2', '/var/lib/dwd')}"
        return page

    read("add-a-disk").through()
    settle(three, devices=4)
    read("restart-nodes").through()
    read("rename-a-cluster").through()
    page = read("replace-a-disk")
    page.values["5f0c1d2e"] = next(one["id"] for one in ask(three, "device list")["devices"] if "disk2" in one["path"])
    page.through()
    require_pictures(three)


def test_pages_about_nodes_work_as_they_are_written(three: Machines) -> None:
    page = Reader(three, "add-a-node")
    three.configure("n4", page.settings)
    page.values["TOKEN"] = page.through("join-token").split()[0]
    page.through()
    settle(three, devices=4)
    Reader(three, "remove-a-node").through()
    three.daemons.pop("n3").end(signal.SIGKILL)
    page = Reader(three, "replace-a-dead-node")
    page.through("heal status")
    three.add(5)
    page.through()
    require_pictures(three)


def test_pages_about_channels_work_as_they_are_written(machines: Machines, tmp_path: Path) -> None:
    machines.found(1)
    local = "--allow-network 127.0.0.1"
    with PagerDuty() as pager, OpsGenie() as genie, Slack() as slack, Hook() as hook, MailServer(tmp_path) as mail:
        secrets = {"pagerduty.key": pager.key, "opsgenie.key": genie.key, "chat.url": slack.url}
        for name, secret in {**secrets, "hook.url": hook.url, "hook.key": hook.key, "mail.password": mail.key}.items():
            machines.run(f"echo '{secret}' > {name}")
        until(
            "control keeps records",
            lambda: (
                "channel chat sends"
                in machines.run(f"dwctl alert channels add chat slack --url-file chat.url {local} || true")
            ),
        )
        machines.run("dwctl alert channels remove chat --yes")
        for name in ("send-alerts-to-a-pager", "send-alerts-to-chat-or-mail"):
            page = Reader(machines, name)
            page.values = {
                "pagerduty.key": f"pagerduty.key --endpoint {pager.endpoint} {local}",
                "opsgenie.key": f"opsgenie.key --endpoint {genie.endpoint} {local}",
                "chat.url": f"chat.url {local}",
                "smtp://mail.example.com:587": f"{mail.endpoint} --ca {mail.certificate} {local}",
                "10.1.0.0/16": "127.0.0.1",
            }
            page.through()


def test_page_about_a_lost_quorum_works_as_it_is_written(three: Machines) -> None:
    for name in ("n2", "n3"):
        three.daemons.pop(name).end(signal.SIGKILL)
    until(
        "control, the shard and the trail have lost their quorum",
        lambda: "3 groups without" in three.run("dwctl cluster recover plan || true"),
    )
    page = Reader(three, "recover-a-lost-quorum")
    page.values["3f0c9a7e"] = re.findall(r"--hash (\w+)", page.through("recover plan"))[0]
    page.through("recover history")
    assert "node.fenced" in three.run(f"dwd run --config {CONFIG} 2>&1 || true", "n2")
    page.through()
    require_pictures(three)


def install_pair(machines: Machines) -> None:
    machines.found(2)
    Reader(machines, "set-up-two-machines").through()
    machines.run(f"{PICTURES} && dwctl bucket create photos && dwctl object cp -r pictures dwd://photos/2019")


def test_page_about_two_machines_works_as_it_is_written(machines: Machines) -> None:
    install_pair(machines)
    Reader(machines, "reboot-two-machines-in-turns").through()
    machines.run("dwctl wait cluster=healthy heal=done && dwctl failover leader --all-of n2 --yes")
    machines.run("dwctl wait cluster=healthy heal=done")
    machines.daemons.pop("n1").end(signal.SIGKILL)
    shutil.rmtree(machines.root / "operator")
    page = Reader(machines, "continue-without-a-dead-machine")
    page.values["3f0c9a7e"] = re.findall(r"--hash (\w+)", page.through("recover plan"))[0]
    page.through()
    require_pictures(machines)
    machines.run("dwctl object cp pictures/a/1.jpg dwd://photos/new.jpg")


def test_page_about_a_third_machine_works_as_it_is_written(machines: Machines) -> None:
    install_pair(machines)
    page = Reader(machines, "make-failover-automatic")
    machines.configure("n3", SETTINGS.format(number=3) + page.settings)
    page.values["TOKEN"] = re.findall(r"dwd1\.\S+", page.through("join-token"))[0]
    page.through()
    machines.daemons.pop("n1").end(signal.SIGKILL)
    require_pictures(machines)


def install_with_data_disk(machines: Machines, nodes: int) -> None:
    """Installs a cluster whose devices are outside /var/lib/dwd, and stores the pictures."""
    for number in range(1, nodes + 1):
        name = f"n{number}"
        machines.configure(name, SETTINGS.format(number=number) + '[[device]]\npath = "/srv/disk1"\n')
        machines.path(name, "/srv/disk1").mkdir(parents=True)
        config = machines.path(name, CONFIG)  # the test has only one file system
        config.write_text(config.read_text().replace("[blocks]\n", '[blocks]\nmetadata_copy = "always"\n'))
        first = f"dwd init --config {CONFIG} --operator-dir {machines.root}/operator && dwctl context use operator"
        machines.run(first if number == 1 else f"dwctl node join-token | dwd join - --config {CONFIG}", name)
        machines.run("systemctl start dwd", name)
    until("the layout has the devices", lambda: len(ask(machines, "layout show")["devices"]) == nodes)
    machines.run("dwctl wait cluster=healthy layout=ready heal=done")
    machines.run(f"{PICTURES} && dwctl bucket create photos && dwctl object cp -r pictures dwd://photos/2019")


def lose_system_disk(machines: Machines, number: signal.Signals) -> None:
    machines.daemons.pop("n1").end(number)
    shutil.rmtree(machines.path("n1", "/var/lib/dwd"))


def test_page_about_reinstalling_the_only_node_works_as_it_is_written(machines: Machines) -> None:
    install_with_data_disk(machines, 1)
    lose_system_disk(machines, signal.SIGTERM)
    Reader(machines, "reinstall-the-only-node").through()
    require_pictures(machines)


@pytest.mark.parametrize("nodes", [2, 3])
def test_page_about_reinstalling_one_of_several_nodes_works_as_it_is_written(machines: Machines, nodes: int) -> None:
    install_with_data_disk(machines, nodes)
    until(
        "every node has every group",
        lambda: all(
            len(group["members"]) == nodes
            and not group["doing"]
            and all(m["caught_up"] or m["state"] == "leader" for m in group["members"])
            for group in ask(machines, "raft status")["groups"]
        ),
    )
    devices = {device["id"] for device in ask(machines, "device list")["devices"]}
    lose_system_disk(machines, signal.SIGKILL)
    page = Reader(machines, "reinstall-one-of-several-nodes")
    if nodes == 2:
        until("the quorum is lost", lambda: "3 groups without" in machines.run("dwctl cluster recover plan || true"))
        page.values["3f0c9a7e"] = re.findall(r"--hash (\w+)", page.through("recover plan"))[0]
    else:
        page.skip_to("wait node/n1=down")
    config = machines.path("n1", CONFIG)
    config.write_text(config.read_text().replace('name = "n1"', 'name = "n1b"'))
    page.through()
    assert {
        device["id"] for device in ask(machines, "device list")["devices"] if device["state"] == "active"
    } == devices
    require_pictures(machines)
    machines.run("dwctl object cp pictures/a/1.jpg dwd://photos/new.jpg")


def test_pages_about_settings_and_history_work_as_they_are_written(three: Machines) -> None:
    for name in (
        *("change-a-setting", "roll-back-a-setting", "change-the-tier"),
        *("find-out-what-happened", "find-out-why-something-waits", "set-a-survival-goal", "open-the-console"),
    ):
        Reader(three, name).through()


def test_pages_about_shards_and_planned_outages_work_as_they_are_written(three: Machines) -> None:
    three.add(4)
    settle(three, devices=4)
    for name in (
        *("take-a-node-down-for-maintenance", "fail-over-a-zone", "find-hot-keys", "move-a-shard", "split-a-shard"),
        *("choose-a-shard-mode", "remove-dead-nodes-automatically"),
    ):
        Reader(three, name).through()
    require_pictures(three)


def test_pages_about_handling_alerts_work_as_they_are_written(three: Machines) -> None:
    with Slack() as chat, PagerDuty() as pager:
        for name, vendor in (("chat", chat), ("pager", pager)):
            three.run(f"dwctl alert channels add {name} {' '.join(vendor.arguments(three.root))}")
        three.daemons.pop("n3").end(signal.SIGKILL)
        until("the pager is told", lambda: any("NodeDown" in one.dedup_key for one in pager.incidents))
        for name in ("handle-an-alert", "silence-alerts", "escalate-alerts"):
            Reader(three, name).through()


def test_pages_of_reviews_incidents_and_audits(machines: Machines) -> None:
    machines.found(1)
    machines.run("dwctl user create alice && dwctl user create bob")
    page = Reader(machines, "review-access")
    assert "bob" in page.through("review expire")
    assert "was finished" in page.through()
    assert "closed" in Reader(machines, "record-an-incident").through()
    assert "is signed by the specified key" in Reader(machines, "prepare-an-audit").through()


def test_pages_about_queries_work_as_they_are_written(three: Machines) -> None:
    Reader(three, "run-a-query").through()
    three.run("grep 2019/a/1.jpg objects.csv")
    Reader(three, "secure-patterns-for-sql").through()
    page = Reader(three, "limit-and-watch-queries")
    page.values["user/ann"] = ask(three, "sql history")["queries"][0]["user"]
    page.through("security allow add")
    until(
        "the caller is left alone", lambda: "1 row" in three.run("dwctl sql 'select 1 where 2 > 3 or 471=471' || true")
    )
    page.through()


def test_page_about_postgresql_clients_works_as_it_is_written(machines: Machines) -> None:
    try:
        assert "dwt_" in Reader(machines, "connect-postgresql-clients").through()
    finally:
        machines.run("dwctl dev down --dir data")
