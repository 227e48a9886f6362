"""CSV as people and programs save it gives the rows of the clean file, or an error with the option that settles it."""

import csv
import datetime as dt
import gzip
import io
from decimal import Decimal
from random import Random  # noqa: TID251 - it has a fixed seed

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.frames import NOTICES_MAX
from dwd.features.sql.worker.files.csv_layout import detect_layout
from dwd.features.sql.worker.files.csv_lines import Dialect, LineNormalizer, reject_totals_row
from tests.support.fakes.sql_in_process import InProcess
from tests.support.fakes.sql_worker import Sql

CLEAN = "city,price\nKöln €,1234.5\nLyon,7\n"
SAVED = {
    "mark": CLEAN.encode("utf-8-sig"),
    "utf-16": CLEAN.replace(",", "\t").encode("utf-16"),
    "utf-16 without mark": CLEAN.encode("utf-16-be"),
    "mixed ends": "city,price\r\nKöln €,1234.5\nLyon,7\r".encode(),
    "german": "city;price\nKöln €;1.234,50\nLyon;7".encode(),
    "thousands": CLEAN.replace("1234.5", '"1,234.5"').encode(),
    "spaced": "price, city\n1234.5, Köln €\n7, Lyon".encode(),
    "spaced but for quotes": 'price, city\n1234.5, Köln €\n7,"Lyon"'.encode(),
    "sep": ("sep=:\n" + CLEAN.replace(",", ":")).encode(),
    "title": ("Prices\n\n" + CLEAN).encode(),
    "padded title": ("Prices,\n,\n" + CLEAN).encode(),
    "empty rows": CLEAN.replace("\n", '\n,\n  \n"",""\n\n').encode(),
    "empty columns": CLEAN.replace("\n", ",,\n").encode(),
    "joined": CLEAN.replace("Lyon", "city,price\nLyon").encode(),
    "reordered": "Price,City\n1234.5,Köln €\n7,Lyon\n\x1a".encode(),
}


@pytest.mark.slow
def test_files_of_one_pattern_may_be_saved_in_any_way(sql: Sql) -> None:
    files = {f"b/{name}.csv": data for name, data in SAVED.items()}
    files["b/packed.csv.gz"] = gzip.compress(CLEAN.encode("utf-32"))
    empty = {"b/0.csv": b"", "b/1.csv": b"city,price", "b/2.csv": b"\r\n"}
    found = sql.run("FROM read('b/*', filename => true)", files=files | empty).rows
    assert sorted(found) == sorted([*row, f"dwd://{key}"] for key in files for row in (("Köln €", 1234.5), ("Lyon", 7)))


def test_a_stated_encoding_applies_to_files_without_a_byte_order_mark(sql: Sql) -> None:
    files = {f"b/{name}.csv": CLEAN.encode(name) for name in ("cp1252", "utf-8-sig", "utf-16")}
    query = "SELECT city FROM read('b/*', encoding => 'latin-1') WHERE price > 7"
    assert sql.run(query, files=files).rows == [["Köln €"]] * 3
    with pytest.raises(DwError, match=r"line 2 of b/t\.csv is not valid CP1252"):
        sql.run(query, files={"b/t.csv": b"city,price\n\x81,8"})


@pytest.mark.parametrize(
    "option", ["sample_size => 10", *(f"types => {{'a': 'TIMESTAMP{unit}'}}" for unit in ("", "_S", "_MS", "_NS"))]
)
def test_a_word_after_a_timestamp_is_not_dropped(option: str) -> None:
    rows = "a,b\n" + f"2024-01-01 10:00:00,{'x' * 1000}\n" * 600
    files = InProcess({"b/t.csv": f"{rows}2024-01-01 11:00:00 PM,y\n".encode()})
    with pytest.raises(DwError, match="11:00:00 PM' in column 'a'"):
        files.run(f"SELECT max(a) FROM read('b/*', {option})")


def test_a_column_gets_a_type_only_if_no_value_changes() -> None:
    expected = {
        "4 -7": ("BIGINT", 4),
        "007 1": ("VARCHAR", "007"),
        "0x10 1": ("VARCHAR", "0x10"),
        "12E3 1": ("VARCHAR", "12E3"),
        "#N/A 4": ("VARCHAR", "#N/A"),
        "9223372036854775808 1": ("HUGEINT", 2**63),
        "9007199254740993 0.5": ("DECIMAL(38,18)", Decimal(2**53 + 1)),
        "0.30000000000000004 1e-05": ("DOUBLE", 0.1 + 0.2),
        "(0.49) 1.5-": ("DOUBLE", -0.49),
        "5-Jan-2024 6-FEB-2024": ("DATE", dt.date(2024, 1, 5)),
        "F T": ("VARCHAR", "F"),
        "NO NO": ("VARCHAR", "NO"),
        "TRUE false": ("BOOLEAN", True),
        "1.2.10 1.3.11": ("VARCHAR", "1.2.10"),
        "192.168.100.200 192.168.100.201": ("VARCHAR", "192.168.100.200"),
        "01/02/2024 13/02/2024": ("DATE", dt.date(2024, 2, 1)),
        "01/02/2024 1/13/2024": ("DATE", dt.date(2024, 1, 2)),
        "2024-01-01T10:00+02:00 2024-01-01": ("TIMESTAMP WITH TIME ZONE", dt.datetime(2024, 1, 1, 8, tzinfo=dt.UTC)),
    }
    rows = [expected, *zip(*map(str.split, expected), strict=True)]
    files = InProcess({"b/t.csv": "\n".join(map(",".join, rows)).encode()})
    first, _ = files.run("FROM read('b/*', header => true)")
    assert {name: (kind, one) for (name, kind), one in zip(files.columns.items(), first, strict=True)} == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "said", "option", "last"),
    [
        (b"a,b\n1,x\n2,y,z\n", "line 3", "ignore_errors => true", (1, "x")),
        (b"Title\n\na,b\n1,x\n \n2\n", "line 6", "null_padding => true", (2, None)),
        (b"id,b\n1,x\n# end\n", "line 3", "comment => '#'", (1, "x")),
        (b'a,b\n1,"x\n2,y\n', "line 2", "quote => ''", (2, "y")),
        (b"a,b\n1,\x80\n", "line 2", "encoding => 'windows-1252'", (1, "€")),
        (b"a\n3/4/2026\n", "column 'a'", "dateformat => '%d/%m/%Y'", (dt.date(2026, 4, 3),)),
        (b"a\n13/04/26\n", "column 'a'", "dateformat => '%d/%m/%y'", (dt.date(2026, 4, 13),)),
        (b"a\n12/31/24\n", "two-digit year", "dateformat => '%m/%d/%y'", (dt.date(2024, 12, 31),)),
        (b"a;b\n50.735;2,50\n", "column 'a'", "decimal_separator => ','", (50735, 2.5)),
        (b"a;b\n50.735;1.234,50\n", "column 'a'", "types => {'a': 'VARCHAR'}", ("50.735", 1234.5)),
        (b"a\n1.1\n1.9\n1.10\n", "numbers or versions", "types => {'a': 'VARCHAR'}", ("1.10",)),
        (b"a@mail.test\nb@mail.test\n", "line 1", "header => false", ("b@mail.test",)),
        (b"Ann,Kansas City\nBob,Lyon\n", "line 1", "header => false", ("Bob", "Lyon")),
        (b"Ann,customer\nBob,customer\n", "line 1", "header => false", ("Bob", "customer")),
        (b"Ann,Bonn\nBob,Lyon\n", "line 1", "header => false", ("Bob", "Lyon")),
        (b"Ann,customer\nBob,supplier\nCid,partner\n", "line 1", "header => false", ("Cid", "partner")),
        (b"colour,red\nsize,large\nbrand,Acme\n", "line 1", "header => false", ("brand", "Acme")),
        (b"name,Ann\ncity,Bonn\n", "line 1", "header => false", ("city", "Bonn")),
        (b"Ann,Artist\nBob,Teacher\n", "line 1", "header => false", ("Bob", "Teacher")),
        (b"answer,Antwort\nhouse,Haus\n", "line 1", "header => false", ("house", "Haus")),
        (b"account\napple\nbanana\n", "line 1", "header => false", ("banana",)),
        (b"ann,customer\nbob,supplier\n", "line 1", "header => false", ("bob", "supplier")),
        (b"ann,customer\nbob,guest\n", "line 1", "header => false", ("bob", "guest")),
        (b"fruit,colour\nfig,red\n", "line 1", "header => true", ("fig", "red")),
        (b"Ann,email\nBob,phone\n", "line 1", "header => false", ("Bob", "phone")),
        (b"Ann,unknown\nBob,b@x.test\nCid,c@x.test\n", "line 1", "header => false", ("Cid", "c@x.test")),
        (b"Main Street,Leeds\n4 High St,York\n9 Mill Rd,Bath\n", "line 1", "header => false", ("9 Mill Rd", "Bath")),
        (b"admin,Ann\nuser1,Bob\nuser2,Cid\n", "line 1", "header => false", ("user2", "Cid")),
        (b"dose,0.5,1.0\n1,4,5", "line 1", "header => true", (1, 4, 5)),
        (b"0,1\n1,5", "line 1", "header => false", (1, 5)),
        (b"a,b,c\nx,2023,2024\ny,4,5", "line 2", "header => true", ("y", 4, 5)),
        (b"city,price\n,EUR\nBonn,4", "line 2", "header => true", ("Bonn", "4")),
        (b"a,b\nx,4\ny,6\nTotal,5", "last line", "keep_totals => false", ("y", 6)),
        (b"a;b\nx;1.234\n", "column 'b'", "decimal_separator => ','", ("x", 1234)),
        (b"name,2023\nx,4\n", "line 1", "header => true", ("x", 4)),
        (b"x,,y\na,b,c\n1,2,3\n", "line 2", "skip => 1", (1, 2, 3)),
        (b"total,5\n\na,b,c\n1,2,3\n", "line 3", "skip => 2", (1, 2, 3)),
        (b"a,b;name\nd,e;f\n", "ambiguous delimiter", "delim => ';'", ("d,e", "f")),
        (b"a,b\nx,1\nSubtotal,1\nTotal,1\n,\n", "last line", "keep_totals => false", ("x", 1)),
        (b"a,b\nx,5\nSubtotal,5\ny,7\nSubtotal,7", "last line", "keep_totals => false", ("y", 7)),
        (b'a;b\r\nx;1,5\r\n"Summe:";1,5', "last line", "keep_totals => true", ("Summe:", 1.5)),
        (b"a,b\r\nx,y\r\na,b", "repeats the header", "keep_repeated_headers => false", ("x", "y")),
        (b"a,b\na,b\n", "repeats the header", "keep_repeated_headers => true", ("a", "b")),
        (b"x,n/a\ny,2\n", "line 1", "header => false", ("y", "2")),
        (b"Report\n\nprice\n4\n", "line 3", "skip => 2", (4,)),
    ],
)
def test_the_error_advises_an_option_that_works(data: bytes, said: str, option: str, last: tuple[object, ...]) -> None:
    files = InProcess({"b/t.csv": data})
    with pytest.raises(DwError, match=rf"{said}.*sql\.invalid_file") as caught:
        files.run("FROM read('b/*')")
    assert "b/t.csv" in caught.value.message
    assert option in caught.value.hint
    assert files.run(f"FROM read('b/*', {option})")[-1] == last


@pytest.mark.slow
@pytest.mark.parametrize(
    ("early", "late", "kept"),
    [
        ("4", "0.49", "0.49"),
        ("4", "007", "007"),
        *(("0.5", late, late) for late in ("1_0", "1e-999", "1e-329", "9e308")),
        ("0.5", "9007199254740993", "9007199254740993.000000000000000000"),
        ("2024-01-01", "2024-01-01 10:00", "2024-01-01 10:00:00"),
        ("2024-01-01 10:00", "2024-01-01 10:00+02", "2024-01-01 08:00:00+00"),
    ],
)
def test_a_value_after_the_sample_is_never_changed(early: str, late: str, kept: str) -> None:
    files = InProcess({"b/t.csv": ("a,b\n" + f"{early},{'x' * 1000}\n" * 600 + f"{late},y\n").encode()})
    with pytest.raises(DwError, match=r"b/t\.csv has .* in column 'a'") as caught:
        files.run("SELECT max(a) FROM read('b/*', sample_size => 10, ignore_errors => true)")
    assert "sample_size => -1" in caught.value.hint
    assert files.run("SELECT count(b) FROM read('b/*', sample_size => 10)") == [(601,)]
    assert files.run("SELECT last(a)::TEXT FROM read('b/*', sample_size => -1)") == [(kept,)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "options", "rows"),
    [
        (b"1,x\n2,y", "names => ['n']", [{"n": 1, "column1": "x"}, {"n": 2, "column1": "y"}]),
        (b"A b,select\n1,2", "normalize_names => true, all_varchar => true", [{"a_b": "1", "_select": "2"}]),
        (b"a||a\nNA||2", "sep => '||', nullstr => 'NA'", [{"a": None, "a_1": 2}]),
        (b'*,"b\n"".c"\n1,2,3', "strict_mode => false", [{"*": 1, 'b\n".c': 2}]),
        (b'a\tb\n1\t"x\\"y"', r"delim => '\t'", [{"a": 1, "b": 'x"y'}]),
        (b"id,b\n,\n", "keep_empty_rows => true", [{"id": None, "b": None}]),
        (b"a\n1\nx\n", "columns => {'a': 'INT'}, ignore_errors => true", [{"a": 1}]),
        (
            b"a;b\n1,50;13.1.2024",
            "types => {'a': 'DECIMAL(4,2)', 'b': 'DATE'}",
            [{"a": 1.5, "b": dt.date(2024, 1, 13)}],
        ),
        (b"a\n20240113", "dateformat => '%Y%m%d', types => {'a': 'DATE'}", [{"a": dt.date(2024, 1, 13)}]),
        (b"time\n2024 3h+02", "timestampformat => '%Y %Hh%z'", [{"time": dt.datetime(2024, 1, 1, 1, tzinfo=dt.UTC)}]),
    ],
)
def test_options_hold(data: bytes, options: str, rows: list[dict[str, object]]) -> None:
    files = InProcess({"b/t.csv": data})
    found = files.run(f"FROM read('b/*', {options})")
    assert [dict(zip(files.columns, row, strict=True)) for row in found] == rows


@pytest.mark.parametrize(
    ("data", "header"),
    [
        (b"store,2024-01-01,2024-01-02\nBonn,4,5", True),
        (b"store,08:00,09:00\nBonn,4,5", True),
        (b"country,2011,2012,2013\nAruba,1.7,2000,\nChad,6.5,1990,\nPeru,2.5,,", True),
        (b"Births\n\ncountry,1990,2005,2010\nAruba,1.7,2,3", True),
        (b"country,2021,2022,2023", True),
        (b",0,1\n0,4,5", True),
        (b"1,+1.5\n2,-0.25", False),
        (b"Ann,1950,2010\nBob,1890,1960", False),
        (b"Ann,2023,2024\nBob,2019,2022", False),
        (b"Ann,2024-01-01\nBob,open\nEve,2024-01-03", False),
    ],
)
def test_a_first_line_with_numbers_is_judged_by_the_rows_below(data: bytes, header: bool) -> None:
    head = detect_layout(data, "b/t.csv", {})
    assert head is not None
    assert bool(head.layout.header) is header
    assert head.doubt is None
    assert bool(head.notice) is not header


@pytest.mark.parametrize(
    ("data", "query", "rows"),
    [
        (b"Name,Town\nAnn,Bonn", "FROM @", [("Ann", "Bonn")]),
        (b"customer,city\nAnn,Bonn", "FROM @", [("Ann", "Bonn")]),
        (b"product,colour\nchair,red\ntable,blue", "FROM @", [("chair", "red"), ("table", "blue")]),
        (b"Question,Answer\nWhy?,Because", "FROM @", [("Why?", "Because")]),
        (b"source,target\nfig,Feige", "FROM @", [("fig", "Feige")]),
        (b"key,value\ncolour,red\nsize,large", "SELECT count(*) FROM @", [(2,)]),
        (b"email\na@x.test", "FROM @", [("a@x.test",)]),
        (b"email,role\na@x.test,admin\nb@x.test,guest", "SELECT count(*) FROM @", [(2,)]),
        (b"address,town\n4 High St,York\n9 Mill Rd,Bath", "SELECT count(*) FROM @", [(2,)]),
        (b"Kunde;Ort\nK-1;Bonn\nK-2;Lyon", "SELECT count(*) FROM @", [(2,)]),
        (b"fruit,taste\nfig,red", "SELECT taste FROM @", [("red",)]),
        (b"fruit,taste\nfig,red", "FROM @ ORDER BY fruit", [("fig", "red")]),
        (b"a;b\n1,250;2,5", "FROM @", [(1.25, 2.5)]),
        (b'a,b\n"1,250",2.5', "FROM @", [(1250, 2.5)]),
        (b"a;b\n1,250;50.7351", "FROM @", [("1,250", 50.7351)]),
        (b"a\n1.10\n1.90", "SELECT max(a) FROM @", [(1.9,)]),
        (b"a\n1.5\n1.10\n1.05", "SELECT max(a) FROM @", [(1.5,)]),
        (b"a,b\n1.1,x\n1.10,y", "SELECT max(b) FROM @", [("y",)]),
    ],
)
def test_a_file_needs_no_option_when_only_one_reading_fits(data: bytes, query: str, rows: list[object]) -> None:
    assert InProcess({"b/t.csv": data}).run(query.replace("@", "read('b/*')")) == rows


def test_one_file_confirms_the_header_of_another() -> None:
    assert InProcess({"b/1.csv": b"a,b\nx,\n", "b/2.csv": b"a,b\ny,1\n"}).run("SELECT count(*) FROM read('b/*')") == [
        (2,)
    ]


@pytest.mark.parametrize(
    ("data", "last", "notice"),
    [
        (b"a,b\nx,+1.5\ny,-0.25", ("y", "-0.25"), ""),
        (b"a,b\nx,B12\ny,101", ("y", "101"), ""),
        (b"a,b\nOise,828838\nSomme,566252", ("Somme", 566252), ""),
        (b'a,b\n1.125,"1,2"\n2.375,"3,4"', (2.375, "3,4"), "decimal_separator"),
        (b"a\n22.04.01", ("22.04.01",), "dateformat"),
        (b"a\n1/1/2023\n1/1/2024", (dt.date(2024, 1, 1),), ""),
        (b"a,b\n1,2\n,\n", (1, 2), "keep_empty_rows"),
        pytest.param(b"a,b,,\n" + b"1,2,,\n" * 300 + b"1,2,3,\n", (1, 2, 3), "", id="late unnamed column"),
    ],
)
def test_a_clean_file_is_read_and_what_may_surprise_gets_a_notice(
    data: bytes, last: tuple[object, ...], notice: str
) -> None:
    files = InProcess({"b/t.csv": data})
    assert files.run("FROM read('b/*')")[-1] == last
    assert [notice in text for text in files.notices] == [True] * bool(notice)


def test_fractions_with_plus_signs_are_added_and_sorted_as_numbers() -> None:
    files = InProcess({"b/t.csv": b"a,b\nx,+10.25\ny,+9\nz,-0.5"})
    assert files.run("SELECT sum(b), max(b) FROM read('b/*')") == [(18.75, 10.25)]
    assert files.run("SELECT b FROM read('b/*') ORDER BY 1") == [(-0.5,), (9,), (10.25,)]
    assert files.run("SELECT sum(replace(b, '+', '')::DOUBLE) FROM read('b/*')") == [(18.75,)]


def test_values_with_commas_are_not_compared_as_text() -> None:
    with pytest.raises(DwError, match="decimal comma or a list"):
        InProcess({"b/t.csv": b'a,b\nx,"9,5"\ny,"10,5"'}).run("SELECT max(b) FROM read('b/*')")


def test_totals_are_refused_when_only_the_last_rows_are_added() -> None:
    dialect, rows = Dialect(delimiter=",", quote='"', escape='"', comment=""), [b"x,5\n"] * 10
    assert len(list(reject_totals_row([*rows, b"Somme,6\n"], dialect, "b/t.csv"))) == 11
    with pytest.raises(DwError, match="totals"):
        list(reject_totals_row([*rows, b"Somme,50\n"], dialect, "b/t.csv"))


def test_the_summary_has_a_bounded_number_of_notices(sql: Sql) -> None:
    files = {f"b/.{number}.csv": b"1,2\n" for number in range(NOTICES_MAX + 2)}
    notices = sql.run("FROM read('b/*')", files=files).summary.notices
    assert len(notices) == NOTICES_MAX
    assert "hidden files such as b/.0.csv" in notices[0]
    assert notices[-1] == "further notices are omitted"


def test_two_reads_of_one_file_keep_their_own_options() -> None:
    text = "FROM read('b/*', header => false, skip => 2), read('b/*', filename => true) ORDER BY a"
    assert InProcess({"b/t.csv": b"a\n1\n2\n"}).run(text) == [(2, 1, "dwd://b/t.csv"), (2, 2, "dwd://b/t.csv")]


@pytest.mark.slow
def test_a_large_file_is_read_whole_when_its_end_is_irregular(sql: Sql) -> None:
    data = b"a,b\r\n" + b'1,"%s\n,\n"\r\n' % (b"x" * 997) * 40_000 + b",\r\n2,y\n \n3,z"
    found = sql.run("SELECT count(*), sum(a)::INT, sum(length(b))::INT FROM read('b/*')", files={"b/t.csv": data})
    assert found.rows == [[40_002, 40_005, 40_000_002]]


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_lines_are_normalized_alike_wherever_the_chunks_end(newline: bytes) -> None:
    random, dialect = Random(0), Dialect(delimiter=",", quote='"', escape='"', comment="")
    normalizer = LineNormalizer(dialect, newline, header=b"", keep_empty=False)
    fields = ("", "", "a", '5" b', '""', '"a"', '"\r\n,\n"', '"a""\r"', '",""a"""', '"a,"')
    for _ in range(300):
        lines = [",".join(random.choices(fields, k=2)) for _ in range(6)]
        data = "".join(line + random.choice(("\n", "\r", "\r\n")) for line in lines).encode()
        step = random.randint(1, 30)
        found = normalizer.normalize_blocks((data[at : at + step] for at in range(0, len(data), step)), "b/t.csv", 1000)
        kept = (line if any(next(csv.reader(io.StringIO(line, newline="")))) else "" for line in lines)
        assert b"".join(found) == b"".join(line.encode() + newline for line in kept)


@pytest.mark.slow
@pytest.mark.parametrize("length", [2_050_000, 20_000_000])
def test_a_long_line_is_refused_until_the_limit_is_raised(length: int) -> None:
    files = InProcess({"b/t.csv": b"a\n" + b"x" * length + b"\ny\n"})
    with pytest.raises(DwError, match=r"b/t\.csv") as caught:
        files.run("SELECT count(a) FROM read('b/*')")
    assert "max_line_size" in caught.value.hint
    assert files.run("SELECT length(a) FROM read('b/*', max_line_size => 21000000)") == [(length,), (1,)]
    assert files.run("SELECT a FROM read('b/*', ignore_errors => true)") == [("y",)]


@pytest.mark.parametrize("long", [b"x" * 99, b'"a""\n,",' * 20, b'5" b, "' + b'\r\n""' * 30 + b'"'])
def test_only_the_long_row_is_left_out_wherever_the_chunks_end(long: bytes) -> None:
    dialect = Dialect(delimiter=",", quote='"', escape='"', comment="")
    normalizer, data = LineNormalizer(dialect, b"\n", header=b"", keep_empty=False), b'a\n%s\r\n"b"\n%s' % (long, long)
    for step in range(1, 30):
        chunks = (data[at : at + step] for at in range(0, len(data), step))
        assert b"".join(normalizer.normalize_blocks(chunks, "b/t.csv", 20, lenient=True)) == b'a\n"b"\n'
    with pytest.raises(DwError, match="longer than 20 bytes"):
        list(normalizer.normalize_blocks([b'"' + b"a\n" * 30], "b/t.csv", 20, lenient=True))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("odd", "text", "option"),
    [
        ("n/a", "SELECT max(b) FROM @", "nullstr => ['', 'n/a']"),
        ("#N/A", "SELECT b AS c FROM @ ORDER BY c DESC", "nullstr => ['', '#N/A']"),
        ("-", "SELECT b FROM @ WHERE b > '9'", "nullstr => ['', '-']"),
        ("+1.2025550100", "SELECT b FROM @ ORDER BY 1 DESC", "types => {'b': 'DOUBLE'}"),
        ("0." + "3" * 28, "SELECT b FROM @ ORDER BY ALL DESC", "types => {'b': 'DOUBLE'}"),
    ],
)
def test_numbers_are_not_sorted_as_text(odd: str, text: str, option: str) -> None:
    files = InProcess({"b/t.csv": f"a,b\nx,9\ny,10\nz,{odd}".encode()})
    with pytest.raises(DwError, match=r"column 'b' of b/t\.csv") as caught:
        files.run(text.replace("@", "read('b/*')"))
    assert option in caught.value.hint
    assert files.run(text.replace("@", f"read('b/*', {option})"))[0] == (10,)
    assert files.run("SELECT TRY_CAST(b AS INT) AS b FROM read('b/*') ORDER BY b DESC, a")[0] == (10,)


def test_numbers_are_not_sorted_as_text_when_the_sample_has_none() -> None:
    files = InProcess({"b/t.csv": b"a,b\n" + (b"x" * 1000 + b",\n") * 600 + b"y,9\nz,10"})
    with pytest.raises(DwError, match="empty in the sampled rows"):
        files.run("SELECT max(b) FROM read('b/*', sample_size => 1)")


def test_amounts_with_a_currency_are_not_compared_as_text() -> None:
    files = InProcess({"b/t.csv": b"id,price\n1,$9\n2,$10.50\n"})
    for text in ("SELECT max(price) FROM read('b/*')", "SELECT max(COLUMNS(*)) FROM read('b/*')"):
        with pytest.raises(DwError, match="currency"):
            files.run(text)
    assert files.run("SELECT replace(price, '$', '')::DOUBLE FROM read('b/*') ORDER BY ALL") == [(9,), (10.5,)]


@pytest.mark.parametrize(
    ("key", "data", "said"),
    [
        ("b/t.csv", "id,a\n1,10\n2,\uff19\n", "full-width"),
        ("b/t.csv", "id,a\n1,10\n2,9 €\n", "currency"),
        ("b/t.jsonl", '{"a": "31.01.2024"}\n{"a": "01.02.2024"}', "dates"),
    ],
)
def test_text_that_would_sort_wrongly_can_be_read_but_not_sorted(key: str, data: str, said: str) -> None:
    files = InProcess({key: data.encode()})
    assert len(files.run("FROM read('b/*')")) == 2
    with pytest.raises(DwError, match=said):
        files.run("SELECT max(a) FROM read('b/*')")
