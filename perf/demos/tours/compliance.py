"""Enables HIPAA for a bucket, tries forbidden requests, exports audit evidence, and writes the output to a page.

python -m perf.demos.tours.compliance [--out dist/tours/compliance.md]

Each chapter verifies its claims, so the tour is also a test. It installs `cryptography` for the auditor.
"""

import argparse
import json
import tempfile
import time
from contextlib import closing
from pathlib import Path

from perf.demos.tours.chapters import LAB
from perf.demos.tours.record import OUT_HELP, TOURS, Record, expect
from perf.harness.cluster import dwctl

PAGE = TOURS / "compliance.md"
LOGOFF_SECONDS = 10
AWS_REFUSED = 255
NOT_ALLOWED = 7
CONTROL = "data/groups/group-0000000000000000/gen-*/state.db"
EDIT = "UPDATE settings SET value = '15m' WHERE name = 'compliance.logoff'"


def take(record: Record) -> None:
    """Ends the program when something does not go as the page says."""
    record.say("# Compliance tour")
    record.say(
        """`make tour-compliance` generates this page by running each command on a three-node cluster. To see a cluster
        detect and stop an attacker, run `make demo-attack`."""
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
    record.say("## Enable HIPAA for a bucket")
    record.say("A check is enforced only after its self-test, an attempt at the forbidden action, is rejected.")
    record.show(f"dwctl dev up --nodes 3 --tls --dir {LAB}")
    record.show('eval "$(dwctl dev env)"')
    record.show("dwctl bucket create phi --encryption on")
    record.show("dwctl compliance enable hipaa --bucket phi")


def _refuse(record: Record) -> None:
    record.say("## Rejected requests")
    record.say("The bucket rejects plain HTTP, keys that are not assigned to a person, and access without a purpose.")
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
    record.say("The audit log records each access with the person and the purpose.")
    shown = record.show("dwctl audit query --bucket phi --limit 8")
    expect(shown, "refused", "s3:PutObject", "s3:GetObject phi/ward-3/chart.txt by jane for treatment")


def _log_off(record: Record) -> None:
    record.say("## Idle sessions expire")
    record.say(f"The default timeout is 15 minutes. The tour lowers it to {LOGOFF_SECONDS} seconds.")
    record.show(f"dwctl settings set compliance.logoff={LOGOFF_SECONDS}s")
    time.sleep(LOGOFF_SECONDS + 2)
    expect(record.show("dwctl user create late", code=NOT_ALLOWED), "access.logoff")
    record.show("dwctl compliance sign-in")
    record.show("dwctl settings set compliance.logoff=10m")


def _hand_over(record: Record) -> None:
    record.say("## Verify the audit log without dwd")
    record.show("dwctl audit key > audit.key")
    record.show("dwctl audit export audit.jsonl --with-verifier")
    record.say("The verifier needs only Python and `cryptography`. It detects a single changed character.")
    record.show("python -m venv auditor && auditor/bin/pip install --quiet cryptography 2> /dev/null")
    expect(record.do("auditor/bin/python -c 'import dwd'", code=1), "No module named 'dwd'")
    expect(record.show("auditor/bin/python verify-audit.py audit.jsonl --key audit.key"), "intact")
    record.show("sed 's/ward-3/ward-4/' audit.jsonl > forged.jsonl")
    expect(record.show("auditor/bin/python verify-audit.py forged.jsonl --key audit.key", code=1), "HashMismatch")


def _break_a_control(record: Record) -> None:
    record.say("## Violate a control")
    record.say(f"Stop n2 and edit its database directly: `{EDIT}`.")
    record.show("dwctl dev stop n2")
    edit = "import sqlite3, sys; sqlite3.connect(sys.argv[1], isolation_level=None).execute(sys.argv[2])"
    record.do(f'python -c "{edit}" {LAB}/n2/{CONTROL} "{EDIT}"')
    record.show("dwctl dev start n2")
    record.until("the edit is detected", lambda: '"violated"' in json.dumps(record.ask("compliance status")))
    expect(record.show("dwctl compliance status hipaa"), "violated since", "n2")


def _report(record: Record) -> None:
    record.say("## Export a report and evidence")
    record.say("The report lists every control with its evidence, and marks those that you must attest yourself.")
    expect(record.show("dwctl compliance report hipaa --from 1h --pdf hipaa.pdf"), "hipaa.pdf")
    record.show("dwctl compliance evidence evidence.zip --from 1h")
    record.show(f"dwctl dev down --dir {LAB}")
    record.say("Both files are signed. You can verify them without a cluster.")
    record.show("dwctl compliance verify hipaa.pdf --key audit.key")
    record.show("dwctl compliance verify evidence.zip --key audit.key")


def _wait_for_s3(record: Record, word: str) -> None:
    """A node's copy of control may be a moment old."""
    record.until(
        f"the S3 response contains {word}", lambda: word in record.do("aws s3 ls s3://phi && echo listed || true")
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--out", type=Path, default=PAGE, help=OUT_HELP)
    parser.add_argument("--pdf", type=Path, help="keep the report in this file")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, closing(Record(Path(folder).resolve())) as record:
        take(record)
        record.write(arguments.out)
        if arguments.pdf:
            arguments.pdf.write_bytes((record.folder / "hipaa.pdf").read_bytes())


if __name__ == "__main__":
    main()
