"""Defines the supported PostgreSQL types, and maps DuckDB types to them.

Source: the catalog `pg_type` of PostgreSQL 15. Clients have its type OIDs built in.
"""

import re

from dwd.base.frozen import frozen

EPOCH_DAYS = 10_957
"""The days from the Unix epoch to 2000-01-01, which is the epoch of PostgreSQL's binary dates and timestamps."""
EPOCH_MICROSECONDS = EPOCH_DAYS * 86_400_000_000
NUMERIC_NEGATIVE = 0x4000

_DECIMAL = re.compile(r"DECIMAL\((\d{1,2}),(\d{1,2})\)")
_LIST = re.compile(r"(.+)\[\d*\]", re.DOTALL)
_NESTED = ("STRUCT", "MAP(", "UNION(", "TUPLE", "VARIANT")


@frozen
class PgType:
    name: str
    """The name in pg_type, such as "int8" or "_int8"."""
    spelled: str
    """The name in SQL, such as "bigint" or "bigint[]"."""
    oid: int
    size: int
    """The size of a binary value in bytes, or -1 if the size varies."""
    category: str
    duckdb: str
    """The DuckDB type that holds values of this type."""
    element: PgType | None = None


_SCALARS = (
    # name, SQL's name, oid, oid of its array, size, category, DuckDB's type
    ("bool", "boolean", 16, 1000, 1, "B", "BOOLEAN"),
    ("bytea", "bytea", 17, 1001, -1, "U", "BLOB"),
    ("char", '"char"', 18, 1002, 1, "Z", "VARCHAR"),
    ("name", "name", 19, 1003, 64, "S", "VARCHAR"),
    ("int8", "bigint", 20, 1016, 8, "N", "BIGINT"),
    ("int2", "smallint", 21, 1005, 2, "N", "SMALLINT"),
    ("int4", "integer", 23, 1007, 4, "N", "INTEGER"),
    ("text", "text", 25, 1009, -1, "S", "VARCHAR"),
    ("oid", "oid", 26, 1028, 4, "N", "BIGINT"),
    ("json", "json", 114, 199, -1, "U", "JSON"),
    ("float4", "real", 700, 1021, 4, "N", "FLOAT"),
    ("float8", "double precision", 701, 1022, 8, "N", "DOUBLE"),
    ("bpchar", "character", 1042, 1014, -1, "S", "VARCHAR"),
    ("varchar", "character varying", 1043, 1015, -1, "S", "VARCHAR"),
    ("date", "date", 1082, 1182, 4, "D", "DATE"),
    ("time", "time without time zone", 1083, 1183, 8, "D", "TIME"),
    ("timestamp", "timestamp without time zone", 1114, 1115, 8, "D", "TIMESTAMP"),
    ("timestamptz", "timestamp with time zone", 1184, 1185, 8, "D", "TIMESTAMPTZ"),
    ("interval", "interval", 1186, 1187, 16, "T", "INTERVAL"),
    ("numeric", "numeric", 1700, 1231, -1, "N", "DECIMAL"),
    ("uuid", "uuid", 2950, 2951, 16, "U", "UUID"),
    ("jsonb", "jsonb", 3802, 3807, -1, "U", "JSON"),
)


def _build_types() -> list[PgType]:
    types: list[PgType] = []
    for name, spelled, oid, array_oid, size, category, duckdb in _SCALARS:
        scalar = PgType(name=name, spelled=spelled, oid=oid, size=size, category=category, duckdb=duckdb)
        array = PgType(
            name=f"_{name}",
            spelled=f"{spelled}[]",
            oid=array_oid,
            size=-1,
            category="A",
            duckdb=f"{duckdb}[]",
            element=scalar,
        )
        types += (scalar, array)
    return types


BY_NAME = {kind.name: kind for kind in _build_types()}
BY_OID = {kind.oid: kind for kind in BY_NAME.values()}
TEXT, JSON = BY_NAME["text"], BY_NAME["json"]

_DUCKDB_TYPES = {
    "bool": ("BOOLEAN",),
    "bytea": ("BLOB",),
    "int2": ("TINYINT", "UTINYINT", "SMALLINT"),
    "int4": ("USMALLINT", "INTEGER"),
    "int8": ("UINTEGER", "BIGINT"),
    "numeric": ("UBIGINT", "HUGEINT", "UHUGEINT", "BIGNUM"),
    "float4": ("FLOAT",),
    "float8": ("DOUBLE",),
    "date": ("DATE",),
    "time": ("TIME", "TIME_NS"),
    "timestamp": ("TIMESTAMP", "TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP_NS"),
    "timestamptz": ("TIMESTAMP WITH TIME ZONE", "TIMESTAMPTZ", "TIMESTAMPTZ_NS"),
    "interval": ("INTERVAL",),
    "uuid": ("UUID",),
    "json": ("JSON",),
}
_OF_DUCKDB = {duckdb: BY_NAME[name] for name, duckdb_names in _DUCKDB_TYPES.items() for duckdb in duckdb_names}


def type_of(duckdb: str) -> PgType:
    """Returns the PostgreSQL type for a DuckDB type. Nested types become json, and unknown types become text."""
    if listed := _LIST.fullmatch(duckdb):
        return JSON if _is_nested(listed[1]) else BY_NAME[f"_{type_of(listed[1]).name}"]
    if _DECIMAL.fullmatch(duckdb):
        return BY_NAME["numeric"]
    return JSON if _is_nested(duckdb) else _OF_DUCKDB.get(duckdb, TEXT)


def modifier_of(duckdb: str) -> int:
    """Returns the precision and scale of a decimal as PostgreSQL packs them, and -1 for any other type."""
    decimal = _DECIMAL.fullmatch(duckdb)
    return (int(decimal[1]) << 16 | int(decimal[2])) + 4 if decimal else -1


def _is_nested(duckdb: str) -> bool:
    return duckdb.startswith(_NESTED) or duckdb.endswith("]")
