"""Puts a bucket under HIPAA, tries what that forbids, hands the proof to an auditor, and writes a page about it.

python -m perf.demos.tours.compliance [--out docs/tour-trust.md]

Each chapter checks what its sentences claim, so the tour is a test too. It installs `cryptography` for the auditor.
"""

from __future__ import annotations

import argparse
import json
import tempfile
import time
from contextlib import closing
from pathlib import Path

from perf.demos.tours.chapters import LAB
from perf.demos.tours.record import Record, expect
from perf.harness.cluster import dwctl

PAGE = Path(__file__).resolve().parents[3] / "docs" / "tour-trust.md"
LOGOFF_SECONDS = 10
AWS_REFUSED = 255
NOT_ALLOWED = 7
CONTROL = "data/groups/group-0000000000000000/gen-*/state.db"
EDIT = "UPDATE settings SET value = '15m' WHERE name = 'compliance.logoff'"


def take(record: Record) -> None:
    """Ends the program when something does not go as the page says."""
    record.say("# A tour of trust")
    record.say(
        """`make tour-compliance` wrote this page. It ran each command below against three daemons, and copied what that
        printed. `make demo-attack` shows the other side: an attacker who is seen and stopped."""
    )
    lab = record.folder / LAB
    try:
        _set_up(record)
        _refuse(record)
        _log_off(record)
        _hand_over(record)
        _break_a_control(record)
        _report(record)
    finally:
        dwctl(lab, "dev", "down", "--dir", str(lab), check=False)


def _set_up(record: Record) -> None:
    record.say("## A bucket under HIPAA")
    record.say("A check counts as enforced only after the cluster has tried the forbidden thing, and was refused.")
    record.show(f"dwctl dev up --nodes 3 --tls --dir {LAB}")
    record.show('eval "$(dwctl dev env)"')
    record.show("dwctl bucket create phi --encryption on")
    record.show("dwctl compliance enable hipaa --bucket phi")


def _refuse(record: Record) -> None:
    record.say("## What is refused")
    record.say("Plain HTTP is refused. So is a key that belongs to no person, and a person without a purpose.")
    record.do("echo 'blood group A' > chart.txt")
    expect(record.show("aws s3 ls s3://phi --endpoint-url ${AWS_ENDPOINT_URL/https/http}", code=AWS_REFUSED), "tls")
    expect(record.show("aws s3 ls s3://phi", code=AWS_REFUSED), "access.unique_user")
    record.show("dwctl compliance key assign $AWS_ACCESS_KEY_ID jane")
    _wait_for_s3(record, "access.purpose")
    record.show("aws s3 ls s3://phi", code=AWS_REFUSED)
    record.show("dwctl compliance grant add jane --bucket phi --role editor --purpose treatment")
    _wait_for_s3(record, "listed")
    record.show("aws s3 cp --no-progress chart.txt s3://phi/ward-3/chart.txt")
    expect(record.show("aws s3 cp s3://phi/ward-3/chart.txt -"), "blood group A")
    record.say("The trail has each access, with the person and the purpose.")
    shown = record.show("dwctl audit query --bucket phi --limit 8")
    expect(shown, "refused", "s3:PutObject", "s3:GetObject phi/ward-3/chart.txt by jane for treatment")


def _log_off(record: Record) -> None:
    record.say("## An idle session ends")
    record.say(f"That takes 15 minutes. The tour shortens them to {LOGOFF_SECONDS} seconds.")
    record.show(f"dwctl settings set compliance.logoff={LOGOFF_SECONDS}s")
    time.sleep(LOGOFF_SECONDS + 2)
    expect(record.show("dwctl user create late", code=NOT_ALLOWED), "access.logoff")
    record.show("dwctl compliance sign-in")
    record.show("dwctl settings set compliance.logoff=10m")


def _hand_over(record: Record) -> None:
    record.say("## The auditor needs no dwd")
    record.show("dwctl audit key > audit.key")
    record.show("dwctl audit export trail.jsonl --with-verifier")
    record.say("The auditor's Python has one package. It finds a single letter that was changed.")
    record.show("python -m venv auditor && auditor/bin/pip install --quiet cryptography 2> /dev/null")
    expect(record.do("auditor/bin/python -c 'import dwd'", code=1), "No module named 'dwd'")
    expect(record.show("auditor/bin/python verify-audit.py trail.jsonl --key audit.key"), "intact")
    record.show("sed 's/ward-3/ward-4/' trail.jsonl > forged.jsonl")
    expect(record.show("auditor/bin/python verify-audit.py forged.jsonl --key audit.key", code=1), "HashMismatch")


def _break_a_control(record: Record) -> None:
    record.say("## A control is broken on purpose")
    record.say(f"While n2 is stopped, somebody edits its database by hand: `{EDIT}`.")
    record.show("dwctl dev stop n2")
    edit = "import sqlite3, sys; sqlite3.connect(sys.argv[1], isolation_level=None).execute(sys.argv[2])"
    record.do(f'python -c "{edit}" {LAB}/n2/{CONTROL} "{EDIT}"')
    record.show("dwctl dev start n2")
    record.until("the edit is found", lambda: '"violated"' in json.dumps(record.ask("compliance status")))
    expect(record.show("dwctl compliance status hipaa"), "violated since", "n2")


def _report(record: Record) -> None:
    record.say("## The report, and the evidence")
    record.say("The report has every control with its evidence. What software cannot attest is marked as yours.")
    expect(record.show("dwctl compliance report hipaa --from 1h --pdf hipaa.pdf"), "hipaa.pdf")
    record.show("dwctl compliance evidence evidence.zip --from 1h")
    record.show(f"dwctl dev down --dir {LAB}")
    record.say("Both are signed, and are verified without a cluster.")
    record.show("dwctl compliance verify hipaa.pdf --key audit.key")
    record.show("dwctl compliance verify evidence.zip --key audit.key")


def _wait_for_s3(record: Record, word: str) -> None:
    """A node's copy of control may be a moment old."""
    record.until(f"S3 says {word}", lambda: word in record.do("aws s3 ls s3://phi && echo listed || true"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--out", type=Path, default=PAGE, help="it is written after a good tour")
    parser.add_argument("--pdf", type=Path, help="keep the report in this file")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, closing(Record(Path(folder).resolve())) as record:
        take(record)
        arguments.out.write_text(record.page())
        if arguments.pdf:
            arguments.pdf.write_bytes((record.folder / "hipaa.pdf").read_bytes())
    print(f"wrote {arguments.out}")


if __name__ == "__main__":
    main()
