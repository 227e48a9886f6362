"""Runs SQL from dwctl, psql and a dashboard, tries an injection, and writes the output to a page.

python -m perf.demos.tours.sql [--out dist/tours/sql.md]

Each chapter verifies its claims, so the tour is also a test. It needs psql.
"""

import argparse
import json
import shutil
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import duckdb

from perf.demos.tours.chapters import LAB
from perf.demos.tours.record import OUT_HELP, TOURS, Record, expect
from perf.features import orders
from perf.harness.cluster import dwctl

PAGE = TOURS / "sql.md"
ORDERS_BYTES = 100 << 20
INVALID, NOT_ALLOWED = 2, 7
BEST = "select country, count(*) as orders, sum(price) as total from orders group by 1 order by 3 desc limit 3"
PANEL = '''\
import json, sys
import psycopg

# Grafana sends this for $__timeGroupAlias(time, '1m') and $__timeFilter(time), except for the time range.
PANEL = """SELECT floor(extract(epoch from time)/60)*60 AS "time", severity AS metric, count(*) AS events
           FROM events WHERE time BETWEEN now() - interval '1 hour' AND now() GROUP BY 1, 2 ORDER BY 1, 2"""

token = json.load(sys.stdin)
with psycopg.connect(user=token["id"], password=token["secret"]) as connection:
    for row in connection.execute(PANEL):
        print(row)
'''


def take(record: Record) -> None:
    """Ends the program when something does not go as the page says."""
    record.say("# SQL tour")
    record.say(
        """`make tour-sql` generates this page by running each command on a three-node cluster. In a terminal, long
        queries also show a progress bar."""
    )
    lab = record.folder / LAB
    try:
        total = _ask_files(record)
        _ask_the_cluster(record)
        _use_psql(record, total)
        _draw_a_panel(record)
        _try_harm(record)
    finally:
        dwctl(lab, "dev", "down", "--dir", str(lab), check=False)


def _ask_files(record: Record) -> str:
    """Returns the largest total of a country, as DuckDB alone finds it in the local files."""
    (folder := record.folder / "orders").mkdir()
    files = orders.write(folder, ORDERS_BYTES)
    with duckdb.connect() as local:
        local.read_parquet([str(file) for file in files]).create_view("orders")
        total = str(local.sql(BEST).fetchall()[0][2])
    record.say("## Query files in place")
    record.show(f"dwctl dev up --nodes 3 --sql --dir {LAB}")
    record.show('eval "$(dwctl dev env)"')
    record.show("aws s3 mb s3://lake && aws s3 cp --recursive --no-progress orders s3://lake/orders/")
    record.show("dwctl sql table create orders 'lake/orders/*.parquet'")
    record.say("A query reads only the columns that it uses.")
    expect(record.show(f'dwctl sql "{BEST}"').replace(",", ""), total)
    record.say(
        "Parameters are sent separately from the query. The plan shows that the filter is applied during the scan."
    )
    expect(record.show("dwctl sql 'select sum(price) from orders where id < $n' -p n:int=1000 --analyze"), "Filters")
    return total


def _ask_the_cluster(record: Record) -> None:
    record.say("## Query cluster metadata")
    record.say("Which prefixes grew most this week? The query counts objects that still exist.")
    grown = "select bucket, prefix, count(*) as objects, sum(size) as bytes from objects"
    grown += " \\\n    where modified > now() - interval 7 day group by all order by bytes desc"
    expect(record.show(f'dwctl sql "{grown}"'), "lake", "orders/")


def _use_psql(record: Record, total: str) -> None:
    record.say("## psql")
    record.say("psql signs in with the access key that `dev env` exported. This user cannot read operator tables.")
    record.do("export PSQL_PAGER=cat")
    expect(record.show(r"psql -c '\d' -c '\d orders'"), "objects", "numeric(12,2)")
    expect(record.show(f'psql -c "{BEST}"'), total)
    record.show("psql -c 'select * from audit'", code=1)


def _draw_a_panel(record: Record) -> None:
    record.say("## A dashboard")
    record.say("A dashboard signs in with an auditor token. This program stands in for Grafana.")
    record.quote(f"```python\n{PANEL}```")
    (record.folder / "panel.py").write_text(PANEL)
    expect(record.show("dwctl token create grafana --role auditor --json | python panel.py"), "info")


def _try_harm(record: Record) -> None:
    record.say("## SQL injection")
    record.say("Queries cannot write, and cannot read local files.")
    (record.folder / "private.csv").write_text("name,salary\njane,1\n")
    record.show("""dwctl sql "copy orders to '$PWD/orders.csv'" """.strip(), code=INVALID)
    record.show("""dwctl sql "select * from read_csv('$PWD/private.csv')" """.strip(), code=NOT_ALLOWED)
    record.say("An application pastes user input into its query. The cluster rejects the query.")
    pasted = """psql -c "select count(*) from orders where country = 'DE' or '1'='1' --'" """
    expect(record.show(pasted.strip(), code=1), "injection")
    record.say("As a parameter, the same input is just a country that does not exist.")
    record.show("""dwctl sql 'select count(*) from orders where country = $c' -p "c=DE' or '1'='1' --" """.strip())
    record.say("The injection attempt raises an alert. Queries are recorded in the audit log without their values.")
    record.until("the alert fires", lambda: "SqlInjectionSeen" in json.dumps(record.ask("alert list")))
    expect(record.show("dwctl alert list"), "SqlInjectionSeen")
    expect(record.show("dwctl sql history --suspicious"), "refused")
    expect(record.show("dwctl audit query --action sql:Query --limit 4"), "refused")
    record.show("dwctl sql usage")
    record.show(f"dwctl dev down --dir {LAB}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--out", type=Path, default=PAGE, help=OUT_HELP)
    arguments = parser.parse_args()
    if shutil.which("psql") is None:
        sys.exit("psql is not installed (on Debian: apt-get install postgresql-client)")
    with tempfile.TemporaryDirectory() as folder, closing(Record(Path(folder).resolve())) as record:
        take(record)
        record.write(arguments.out)


if __name__ == "__main__":
    main()
