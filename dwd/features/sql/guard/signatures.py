"""Defines the regular expressions that recognize SQL injection in normalized SQL.

`dwd.features.sql.guard.skeletons` explains the normalized form and its uppercase symbols. RE2 does the matching, so it
takes linear time on any input. Some signatures name functions of other databases. Those functions do nothing in DuckDB,
so a call to one indicates an attack scanner.
Source: OWASP Web Security Testing Guide, "Testing for SQL Injection".
"""

from collections.abc import Mapping

import re2

from dwd.features.sql.core.findings import Technique


class Signatures:
    """Matches normalized SQL against the patterns of each injection technique."""

    def __init__(self, *tables: Mapping[Technique, tuple[str, ...]]) -> None:
        patterns = {
            technique: [regex for table in tables for regex in table.get(technique, ())] for technique in Technique
        }
        self._each = {
            technique: re2.compile("|".join(group).encode()) for technique, group in patterns.items() if group
        }

    def detect(self, skeleton: str) -> set[Technique]:
        encoded = skeleton.encode()
        return {technique for technique, pattern in self._each.items() if pattern.search(encoded)}


# Each piece ends with the space after its last token.
_OPEN, _CLOSE, _ANY = r"(?:\( )*", r"(?:\) )*", r"(?:\S+ )"
_LITERAL = r"(?:(?:- )?N |S |HEX |CHAR |null )"
_VALUE_ENDS = rf"(?:S |N |Q |HEX |null |TRUE |FALSE |SAME |OTHER |PROBE ){_CLOSE}"
_COMPARED = r"(?:= |== |<> |!= |< |> |<= |>= |<=> |(?:not )?(?:like |rlike |regexp |in |between )|is (?:not )?)"
_ARITHMETIC = rf"{_OPEN}{_LITERAL}{_CLOSE}(?:[-+*/%&|^] {_OPEN}{_LITERAL}{_CLOSE})*"
_CONSTANT_TEST = rf"{_ARITHMETIC}{_COMPARED}{_ARITHMETIC}(?:and N )?"
_CONSTANT = rf"(?:{_OPEN}(?:TRUE |FALSE |SAME |OTHER |PROBE )|{_CONSTANT_TEST})"
_ALWAYS = rf"(?:not {_OPEN}FALSE |N )"
_JOINED = r" (?:and |or |xor |having |where |rlike |\|\| )(?:not |! )?"
_UNION = rf"union (?:all |distinct )?{_OPEN}select (?:all |distinct |top N )?"
_PASTED_UNION = rf"{_COMPARED}{_OPEN}(?:- )?{_VALUE_ENDS}{_UNION}"
_SERVER = (
    r"(?:@ @ \w+ |(?:version|user|database|schema|db_name|user_name|current_database|system_user|sqlite_version) \( \) "
    r"|current_user |session_user |system_user )"
)
_SECRETS = r"(?:pg_shadow|pg_authid|sysobjects|syscolumns|sql_logins|all_users|v\$version|mysql \. user|load_file) "
_CATALOGUE = r"(?:information_schema|pg_catalog|pg_tables|pg_user|sqlite_master|all_tables|user_tables|duckdb_\w+) "
_CREDENTIAL = r"(?:passwd|password|password_hash|pwd) "
_PIECE = r"(?:ascii|ord|unicode|substr|substring|mid|left|length|len|char_length|hex) \( "
_PEEK = rf"(?:{_PIECE}|(?:lower|upper|ifnull|cast) \( )"
_ALIASED = r"(?:\S+ (?:\. \S+ )?(?:as )?\w+ )"
_WRITE = (
    r"(?:(?:drop|create|alter|truncate) (?:or replace )?(?:table|database|schema|user|role|view|function|macro|login) "
    r"|delete from |insert into |update \S+ (?:\. \S+ )?set |grant \w+ (?:\w+ )?(?:on|to) |shutdown (?:$|;|CUT|with)"
    r"|exec(?:ute)? (?:\(|@|master|xp_|sp_|immediate)|declare @ |copy (?:\(|\S+ (?:to|from) )|attach (?:database )?S "
    r"|(?:install|load) (?:S |\w+ (?:$|;|CUT))|export database "
    r"|set (?:local |session )?dwd \. purpose (?:=|to) "
    r"|set (?:global )?\w+ = |pragma \w+ (?:$|[;=(]|CUT)|call \w+ \( )"
)

_ANYWHERE: dict[Technique, tuple[str, ...]] = {
    Technique.TAUTOLOGY: (
        rf"{_JOINED}{_OPEN}(?:{_PEEK}{_OPEN})+select {_ANY}*(?:{_CREDENTIAL}|{_SECRETS}|{_CATALOGUE})",
        rf"{_JOINED}{_OPEN}(?:{_PEEK}{_OPEN})*{_PIECE}{_OPEN}(?:{_PEEK}{_OPEN})*{_SERVER}",
        rf"{_JOINED}{_OPEN}(?:ascii|ord|unicode) \( (?:{_PEEK})+{_OPEN}select ",
        rf" (?:case when |if \( |iif \( |elt \( |make_set \( ){_OPEN}PROBE ",
    ),
    Technique.STACKED: (r" xp_cmdshell ", r" into (?:outfile|dumpfile) S "),
    Technique.UNION: (rf" {_UNION}{_ANY}*(?:{_SECRETS}|@ @ )",),
    Technique.TIME: (
        r"[^.] (?:sleep|pg_sleep|sleep_ms) \( (?:N \) (?:$|[^.])|N [-*] |\( |if |case )",
        r" benchmark \( N , \w+ \( ",
        r" waitfor (?:delay|time) [S@]",
        r" (?:dbms_pipe \. receive_message|(?:dbms_lock|user_lock|dbms_session) \. sleep|randomblob) \( ",
        r" (?:sleepeachrow|regexp_substring \( repeat) \( ",
        rf" (?:(?:and|or) N = \(|;) select count \( \* \) from (?:{_ALIASED}, ){{2}}",
        r" (?:and|or) N = \( select count \( \* \) from generate_series \( N , N \) \) ",
    ),
    Technique.ERROR: (
        r" (?:extractvalue|updatexml|gtid_subset|xmltype|name_const) \( ",
        r" (?:drithsx|utl_inaddr|utl_http|dbms_utility) \. \w+ \( ",
        r" (?:and|or) error \( \( select ",
        r" floor \( rand \( N \) \* N \) | exp \( ~ | procedure analyse \( ",
        rf" convert \( int , {_OPEN}(?:select |{_SERVER})",
        rf" cast \( {_OPEN}(?:select )?{_SERVER}{_CLOSE}as (?:int|integer|numeric) ",
        rf" cast \( \( select {_CREDENTIAL}{_ANY}*as (?:int|integer|numeric) ",
        rf" {_SERVER}{_CLOSE}:: (?:int|integer|numeric) ",
        r" (?:then|else) (?:to_char \( |cast \( )?N / N (?:\) )?(?:else \S+ )?end (?:\) )*(?:\S+ ){0,6}CUT ",
    ),
    Technique.ENCODING: (r" CHAR (?:(?:\|\||\+|,) CHAR ){2}", r" concat \( HEX , "),
}

_IN_TEXT: dict[Technique, tuple[str, ...]] = {
    Technique.TAUTOLOGY: (
        rf" (?:S |N |Q |HEX |null ){_CLOSE}(?:or |\|\| ){_OPEN}PROBE ",
        # People and query builders write OR 1=1 too, so it counts only if a comment cuts off the rest of the text.
        rf" {_VALUE_ENDS}(?:or |\|\| ){_OPEN}{_ALWAYS}{_CLOSE}(?:limit N )?(?:; )?CUT ",
        rf"\S (?:and|or|xor|having|where) (?:not )?{_OPEN}PROBE {_CLOSE}(?:$|[^o)])",
        rf" {_VALUE_ENDS}{_JOINED.lstrip()}{_CONSTANT}{_CLOSE}(?:limit N )?(?:; )?CUT ",
        rf"{_JOINED}{_OPEN}(?:exists \( |N = \( |{_PEEK}{_OPEN})?select {_ANY}*CUT ",
    ),
    Technique.STACKED: (rf" {_VALUE_ENDS}; {_WRITE}", rf" {_VALUE_ENDS}; \w{_ANY}+CUT "),
    Technique.UNION: (
        rf" (?:{_PASTED_UNION}|and (?:FALSE |OTHER ){_CLOSE}{_UNION}){_ANY}*CUT ",
        rf" {_PASTED_UNION}{_ANY}*{_CREDENTIAL}{_CLOSE}(?:, {_ANY}*)?from ",
        rf" {_VALUE_ENDS}order by N CUT ",
    ),
    Technique.ENCODING: (rf" or \w+ = HEX {_CLOSE}(?:; )?CUT ",),
}

# Clients that browse the catalogue write these too, so they count only if the query first reads other tables.
_BESIDE_DATA: dict[Technique, tuple[str, ...]] = {
    Technique.UNION: (
        rf" {_PASTED_UNION}(?:(?:null , )+null |N , (?:N , )+N ){_CLOSE}from dual ",
        rf" {_PASTED_UNION}(?:null , ){{3,}}null {_CLOSE}$",
        rf" {_PASTED_UNION}{_ANY}*(?:{_SERVER}|{_CATALOGUE})",
    ),
}

_IN_VALUE: dict[Technique, tuple[str, ...]] = {
    Technique.TAUTOLOGY: (
        rf"{_JOINED}{_OPEN}(?:SAME |OTHER |PROBE |{_CONSTANT_TEST})",
        rf"^ (?:S|N) {_CLOSE}(?:and |or |xor |having |where |\|\| )(?:not |! )?{_OPEN}(?:TRUE |FALSE )",
        rf"{_JOINED}{_OPEN}(?:TRUE |FALSE |N |S ){_CLOSE}(?:; )?CUT ",
        rf"{_JOINED}{_OPEN}(?:exists \( |{_LITERAL}{_COMPARED}{_OPEN}|(?:{_PEEK}{_OPEN})+)?select \S+ ",
        rf"^ S {_CLOSE}(?:and|or) {_OPEN}(?:\w+ (?:\. \w+ )?{_COMPARED}{_OPEN}{_LITERAL}|{_PEEK})",
        rf"^ N {_CLOSE}(?:and|or|where) {_ANY}+(?:{_COMPARED}|\( ){_ANY}+CUT ",
        rf"^ S {_CLOSE}(?:and|or|xor|where|like|[+*/%=<>|&^]|\|\|) {_ANY}*(?:N |S |\) |TRUE |FALSE )CUT ",
        rf"^ (?:S|N) {_CLOSE}(?:[-+*/%] {_OPEN}(?:- )?N {_CLOSE})+or {_OPEN}TRUE ",
        rf"^ S {_CLOSE}(?:or|and) N (?:or|and) S ",
    ),
    Technique.STACKED: (rf" ; (?:{_WRITE}|select {_ANY}*(?:\( |from |CUT )|(?:if|begin) {_ANY}+CUT )",),
    Technique.UNION: (
        rf"(?:^ (?:\w+ )?| {_VALUE_ENDS}){_UNION}(?:[NS*@(]|null |HEX |CHAR |- |\w+ (?:[,(.]|from |as |\|\| ))",
        rf"^ (?:S|N) {_CLOSE}(?:order|group) by (?:N |\w+ {_ANY}*CUT )",
    ),
    Technique.ERROR: (rf"^ S {_CLOSE}(?:\|\||\+) \( select ", rf"{_JOINED}{_ANY}*{_SERVER}"),
}

# Ordinary prose never contains these, so they count however the value begins.
_UNMISTAKABLE: dict[Technique, tuple[str, ...]] = {
    Technique.TAUTOLOGY: (rf" (?:and|or|where|when|\w+ \() {_OPEN}PROBE ",),
    Technique.UNION: (rf" {_UNION}(?:{_LITERAL}, )*{_LITERAL}CUT ",),
    Technique.TIME: (r" waitfor delay [S@]", r" ; select (?:sleep|pg_sleep) \( N \) "),
}

SESSION_COMMANDS = re2.compile(
    r" ; (?:copy (?:[^; ]+ )+to stdout|set (?:\w+_timeout|client_\w+|\w*transaction_\w+|\w+style|application_name"
    r"|bytea_output|extra_float_digits|jit|search_path|standard_conforming_strings|timezone)) "
)
"""Commands that a PostgreSQL client may legitimately send after a query."""
UNMISTAKABLE = Signatures(_UNMISTAKABLE)
IN_TEXT = Signatures(_ANYWHERE, _IN_TEXT)
BESIDE_DATA = Signatures(_BESIDE_DATA)
IN_VALUE = Signatures(_ANYWHERE, _IN_VALUE)

IDIOMS = re2.compile(
    r" not in \( null \) or \( TRUE \)"  # SQLAlchemy's NOT IN of an empty list
    r"| \( TRUE and"  # a group of conditions that a builder has begun
    rf"| TRUE {_COMPARED}[a-z(PQ]\S*"  # TRUE as an operand
    r"| or N in \( N \) \)"  # a dashboard's (id IN ($ids) OR 0 IN ($ids))
    rf"| from (?:{_ALIASED}, )+{_ALIASED}where \w+ (?:\. \w+ )?= [a-z]\w*"  # a join in the old style
)
"""Parts of legitimate queries that would look like attacks."""
READS_CATALOGUE = re2.compile(rf" (?:{_CATALOGUE}|pg_\w+ )")
FIRST_CLAUSE = re2.compile(r" (?:where|having|order by|group by|limit|offset) ")
"""Matches the clauses into which applications paste values, such as WHERE.

Text before the first match is assumed to come from the application, not from an attacker.
"""

BREAKS_OUT = re2.compile(
    rf"^ (?:\w+ )?{_CLOSE}(?:as \w+ |in boolean mode \) )?"
    r"(?:and|or|xor|union|where|having|order by|group by|limit|like|rlike|waitfor|procedure|into|[;(]|CUT) "
    rf"|^ (?:S |N )?{_CLOSE}[-,+*/=|&^]"
)
"""Matches a value that, if pasted into a query, would close its own literal and then continue the statement."""
ONLY_CUTS = re2.compile(rf"^ S {_CLOSE}(?:; )?CUT $")
WIDENS = re2.compile(r" (?:or|union|;) ")
