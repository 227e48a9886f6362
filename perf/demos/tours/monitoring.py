"""Kills a node under load, follows the alert through pager, console and error budget, and writes a page.

python -m perf.demos.tours.monitoring [--out dist/tours/monitoring.md]

Each chapter verifies its claims, so the tour is also a test. It needs Chromium. Screenshots go to a directory next to
the page. To update the picture in README.md, copy overview.png from there to docs/images.
"""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from playwright.sync_api import expect

from perf.demos.tours.chapters import LAB
from perf.demos.tours.clients import CALM_RATE, Visitors, write_files
from perf.demos.tours.record import OUT_HELP, TOURS, Record
from perf.harness.cluster import Cluster, dwctl
from tests.console.chromium import Window, chromium, picture, wait_live
from tests.support.fakes.vendors import Incident, PagerDuty

PAGE = TOURS / "monitoring.md"
OBJECTS = 3_000
VICTIM = "n4"
PAGED_SECONDS_MAX = 30.0
CALM_SECONDS = 60.0
"""How long the clients are watched before the kill. Nothing may page meanwhile."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """Where the tour looks. `pictures` is the directory beside the page that gets its screenshots."""

    record: Record
    pager: PagerDuty
    window: Window
    pictures: Path

    def look(self, address: str, *, sees: str, name: str) -> None:
        """Opens a page of the console, waits until it says `sees`, and adds its picture."""
        tab = self.window.tab
        tab.goto(address)
        wait_live(tab)
        expect(tab.locator("main")).to_contain_text(sees)
        picture(tab, self.pictures / f"{name}.png")
        self.record.quote(f"![The console at {address.partition('?')[0]}]({self.pictures.name}/{name}.png)")


def take(
    record: Record,
    pictures: Path,
    *,
    objects: int = OBJECTS,
    calm_seconds: float = CALM_SECONDS,
    paged_seconds_max: float = PAGED_SECONDS_MAX,
) -> None:
    """Ends the program when something does not go as the page says."""
    record.say("# Monitoring tour")
    record.say("`make tour-monitoring` generates this page and its screenshots from a six-node cluster on one machine.")
    lab = record.folder / LAB
    pictures.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        pager = stack.enter_context(PagerDuty())
        stack.callback(dwctl, lab, "dev", "down", "--dir", str(lab), check=False)
        _set_up(record, pager, objects)
        visitors = Visitors(Cluster.existing(lab).s3, objects)
        stack.callback(visitors.stop)
        window = Window(stack.enter_context(chromium()), record.ask("console")["url"])
        stage = Stage(record=record, pager=pager, window=window, pictures=pictures)
        _watch_the_calm(stage, calm_seconds)
        minutes = _minutes_left(record)
        _kill(stage, paged_seconds_max)
        _count_the_cost(stage, minutes)
        _come_back(stage)
        _report(stage, visitors)


def _set_up(record: Record, pager: PagerDuty, objects: int) -> None:
    record.say("## Start a cluster and add a pager")
    record.say("Large objects have four data and two parity fragments, one on each of six nodes.")
    record.show(f"dwctl dev up --nodes 6 --zones 3 --profile rs-4-2 --dir {LAB}")
    record.show("dwctl bucket create photos")
    write_files(record.folder / "pictures", range(objects))
    record.show("dwctl object cp -r pictures dwd://photos")
    record.say(
        """A local server stands in for PagerDuty. It validates the key and each event, and groups incidents by dedup
        key. The real service needs neither `--endpoint` nor `--allow-network`."""
    )
    (record.folder / "routing-key").write_text(pager.key)
    record.show(
        "dwctl alert channels add pager pagerduty --secret-file routing-key \\\n"
        f"    --endpoint {pager.endpoint} --allow-network 127.0.0.1"
    )


def _watch_the_calm(stage: Stage, seconds: float) -> None:
    record, end = stage.record, time.monotonic() + seconds
    record.say(
        f"""From now on, S3 clients send {CALM_RATE:.0f} requests per second and verify every byte. `dwctl console`
        prints a sign-in link for the browser."""
    )
    record.until("the healthy period is over", lambda: stage.pager.incidents or time.monotonic() > end)
    if stage.pager.incidents:
        sys.exit(f"a healthy cluster triggered incidents: {stage.pager.incidents}")
    record.show("dwctl slo status")
    stage.look("/ui?span=15m", sees="Budget", name="calm")


def _kill(stage: Stage, paged_seconds_max: float) -> None:
    record, began = stage.record, time.monotonic()
    record.say("## Kill a node")
    record.show(f"dwctl dev kill {VICTIM}")
    record.until("the pager has the incident", lambda: _incidents(stage.pager), seconds=paged_seconds_max)
    seconds, incident = time.monotonic() - began, _incidents(stage.pager)[0]
    command = f"dwctl why node/{VICTIM}"
    if seconds > paged_seconds_max or command not in str(incident.details):
        sys.exit(f"after {seconds:.0f} s the pager has {incident}")
    record.say(
        f"""After {seconds:.0f} s the pager has a {incident.severity} incident: "{incident.summary}". It includes the
        command to run first."""
    )
    record.show(command)
    record.show("dwctl alert list")
    stage.look("/ui?span=15m", sees=f"Node {VICTIM} is down", name="overview")
    record.say("Acknowledging the alert also acknowledges the incident, so the pager does not escalate.")
    alert = next(one for one in record.ask("alert list")["alerts"] if one["rule"] == "NodeDown")
    record.show(f"dwctl alert ack {alert['id']}")
    record.until("the incident is acknowledged", lambda: incident.state == "acknowledged")


def _count_the_cost(stage: Stage, minutes_before: float) -> None:
    record = stage.record
    record.say("## Check the impact")
    record.say("Every object is still readable. The topology page shows the impact of one more failure.")
    stage.look("/ui/topology", sees=f"dwctl why node/{VICTIM}", name="topology")
    expect(stage.window.tab.locator(".losses")).to_contain_text("One more node")
    record.until("the error budget has decreased", lambda: _minutes_left(record) < minutes_before - 0.5)
    record.say(
        f"""Each minute of reduced redundancy uses up the error budget of the `exposure` objective. The budget fell from
        {minutes_before:.1f} to {_minutes_left(record):.1f} minutes."""
    )
    record.show("dwctl slo explain exposure")
    stage.look("/ui/slos", sees="exposure", name="slos")


def _come_back(stage: Stage) -> None:
    record = stage.record
    record.say("## Restart the node")
    record.show(f"dwctl dev start {VICTIM}")
    record.show("dwctl wait cluster=healthy heal=done")
    record.until("all incidents are resolved", lambda: all(one.state == "resolved" for one in stage.pager.incidents))
    record.until(
        "no alert is firing", lambda: all(one["state"] == "pending" for one in record.ask("alert list")["alerts"])
    )
    if len(_incidents(stage.pager)) != 1 or stage.pager.invalid:
        sys.exit(f"unexpected incidents {stage.pager.incidents} or invalid events {stage.pager.invalid}")
    record.say("The alerts and their incidents resolve automatically. The node had exactly one incident.")
    record.show("dwctl alert history")
    record.say("Nodes store their own metric history, so graphs work without Prometheus.")
    record.show("dwctl metrics graph gateway.requests --since 5m --height 8")
    stage.look("/ui/alerts", sees=f"Node {VICTIM} is down", name="alerts")


def _report(stage: Stage, visitors: Visitors) -> None:
    record, counts = stage.record, visitors.stop()
    if counts["wrong"] or stage.window.complaints:
        sys.exit(f"{counts['wrong']} reads returned wrong data; browser errors: {stage.window.complaints}")
    record.say("## The month's report")
    record.say(
        f"""The clients read {counts["read"]:,} objects and wrote {counts["written"]:,}; {counts["failed"]:,} requests
        failed. The cluster stores and sends a report after each month. This one covers the month so far."""
    )
    record.show("dwctl slo report --month this --out slo.pdf")
    if not (record.folder / "slo.pdf").read_bytes().startswith(b"%PDF-"):
        sys.exit("the report is not a PDF")


def _incidents(pager: PagerDuty) -> list[Incident]:
    return [one for one in pager.incidents if f"Node {VICTIM} is down" in one.summary]


def _minutes_left(record: Record) -> float:
    standings = {one["objective"]["name"]: one for one in record.ask("slo status")["objectives"]}
    return float(standings["exposure"]["minutes_left"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--out", type=Path, default=PAGE, help=OUT_HELP)
    page = parser.parse_args().out
    with tempfile.TemporaryDirectory() as folder, closing(Record(Path(folder).resolve())) as record:
        take(record, page.with_suffix(""))
        record.write(page)


if __name__ == "__main__":
    main()
