"""Generates the rows of an emulated PostgreSQL system catalog for one user.

The rows describe dwd's system tables and the views that this user can see. They reveal nothing about other users.
"""

import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import product
from typing import Any

from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.catalogue import Catalogue, Table, View
from dwd.features.sql.postgres.core.settings import DATABASE, SCHEMA, SETTINGS
from dwd.features.sql.postgres.core.types import BY_NAME, BY_OID, PgType, modifier_of, type_of
from dwd.features.sql.worker.postgres.relations import COLUMNS, INFORMATION

OWNER = "dwd"
"""The nominal owner of every catalog object. It is not a real account."""
_OWNER_OID, _CALLER_OID, _DATABASE_OID, _FIRST_OID = 10, 16_384, 16_385, 1 << 16
_SCHEMAS = {"pg_catalog": 11, SCHEMA: 2_200, "information_schema": 13_000}
_CATALOGUE_OIDS = {
    "pg_type": 1_247,
    "pg_attribute": 1_249,
    "pg_proc": 1_255,
    "pg_class": 1_259,
    "pg_database": 1_262,
    "pg_constraint": 2_606,
    "pg_namespace": 2_615,
    "pg_rewrite": 2_618,
    "pg_trigger": 2_620,
    "pg_extension": 3_079,
}
_TABLESPACE = {"oid": 1_663, "spcname": "pg_default", "spcowner": _OWNER_OID}
_UTF8 = 6
_PSEUDO_TYPES = {2_249: "record", 2_275: "cstring", 2_277: "anyarray", 2_278: "void", 2_279: "trigger"}
_CSTRING_OID, _ANYARRAY_OID, _FIRST_FUNCTION_OID = 2_275, 2_277, 10_000
TYPE_FUNCTIONS = {"typinput": "in", "typoutput": "out", "typreceive": "recv", "typsend": "send"}
"""Maps each pg_type column that holds a function name to the suffix of that name."""

type Rows = Iterator[dict[str, Any]]


class Contents:
    """Generates catalog rows for one session. `settings` holds the values that the session has changed."""

    def __init__(self, catalogue: Catalogue, settings: Mapping[str, str], cursors: Sequence[str] = ()) -> None:
        self._user, self._changed, self._cursors = catalogue.user, settings, cursors
        self._unreadable = catalogue.unreadable
        self._sources: dict[int, Table | View] = {}
        sources: list[Table | View] = [*catalogue.tables, *catalogue.views]
        for source in sources:
            # A client asks for an oid in one query and uses it in the next, so it follows from the name.
            oid = _FIRST_OID + zlib.crc32(source.name.encode()) % (1 << 30)
            while oid in self._sources:
                oid += 1
            self._sources[oid] = source

    def rows(self, relation: str) -> Rows:
        """Returns a catalog table's rows. Tables for unsupported features, such as indexes, are empty."""
        makers: dict[str, Callable[[], Rows]] = {
            "pg_attribute": self._list_columns,
            "pg_class": self._list_relations,
            "pg_cursors": lambda: ({"name": name} for name in self._cursors),
            "pg_database": _list_databases,
            "pg_description": self._list_descriptions,
            "pg_namespace": _list_schemas,
            "pg_proc": _list_functions,
            "pg_roles": self._list_roles,
            "pg_settings": self._list_settings,
            "pg_tables": lambda: self._list_relations(Table),
            "pg_tablespace": lambda: iter([_TABLESPACE]),
            "pg_type": _list_types,
            "pg_views": lambda: self._list_relations(View),
            f"{INFORMATION}columns": self._list_columns,
            f"{INFORMATION}schemata": _list_schemas,
            f"{INFORMATION}tables": self._list_relations,
            f"{INFORMATION}views": lambda: self._list_relations(View),
        }
        return makers[relation]() if relation in makers else iter(())

    def build_lookup_table(self, name: str) -> Mapping[str, str]:
        """Returns the named map, in which the DuckDB macros that emulate PostgreSQL functions look up catalog data.

        Numbers are represented as text.
        """
        pairs: dict[str, Callable[[], Mapping[Any, Any]]] = {
            "facts": lambda: {"user": self._user, "database": DATABASE, "schema": SCHEMA},
            "settings": lambda: {row["name"].lower(): row["setting"] for row in self._list_settings()},
            "roles": lambda: {row["oid"]: row["rolname"] for row in self._list_roles()},
            "schemas": lambda: {oid: name for name, oid in _SCHEMAS.items()},
            "types": lambda: {oid: kind.spelled for oid, kind in BY_OID.items()} | _PSEUDO_TYPES,
            "functions": lambda: {row["proname"]: str(row["oid"]) for row in _list_functions()},
            "type_names": lambda: {oid: kind.name for oid, kind in BY_OID.items()},
            "relations": lambda: {
                **{oid: name for name, oid in _CATALOGUE_OIDS.items()},
                **{oid: source.name for oid, source in self._sources.items()},
            },
            "readable": self._map_readability,
            "patterns": lambda: {row["oid"]: row["definition"] for row in self._list_relations(View)},
            "comments": lambda: {
                f"{row['objoid']}.{row['objsubid']}": row["description"] for row in self._list_descriptions()
            },
        }
        return {str(key): value for key, value in pairs[name]().items()}

    def _map_readability(self) -> dict[str, str]:
        """Maps each relation's name and oid to "true" if the caller may read the relation, and to "false" otherwise."""
        readable: dict[str, str] = dict.fromkeys(COLUMNS, "true")
        for oid, name in self.build_lookup_table("relations").items():
            readable[oid] = readable[name] = "false" if name in self._unreadable else "true"
        return readable

    def _list_relations(self, kind: type[Table | View] | None = None) -> Rows:
        for oid, source in self._sources.items():
            if kind is None or isinstance(source, kind):
                pattern = source.pattern if isinstance(source, View) else None
                yield {
                    **dict.fromkeys(("relname", "tablename", "viewname", "table_name"), source.name),
                    **dict.fromkeys(("schemaname", "table_schema"), SCHEMA),
                    **dict.fromkeys(("tableowner", "viewowner"), OWNER),
                    **dict.fromkeys(("definition", "view_definition"), pattern),
                    "oid": oid,
                    "relnamespace": _SCHEMAS[SCHEMA],
                    "relowner": _OWNER_OID,
                    "relkind": "r" if pattern is None else "v",
                    "relnatts": len(source.columns),
                    "relpersistence": "p",
                    "relreplident": "d",
                    "relispopulated": True,
                    "table_catalog": DATABASE,
                    "table_type": "BASE TABLE" if pattern is None else "VIEW",
                    "is_insertable_into": "NO",
                }

    def _list_columns(self) -> Rows:
        for oid, source in self._sources.items():
            for number, column in enumerate(source.columns, 1):
                yield {"attrelid": oid, "table_name": source.name, **_describe_column(column, number)}

    def _list_descriptions(self) -> Rows:
        for oid, source in self._sources.items():
            for number, comment in enumerate((source.comment, *(column.comment for column in source.columns))):
                if comment:
                    yield {
                        "objoid": oid,
                        "classoid": _CATALOGUE_OIDS["pg_class"],
                        "objsubid": number,
                        "description": comment,
                    }

    def _list_roles(self) -> Rows:
        for oid, name in ((_OWNER_OID, OWNER), (_CALLER_OID, self._user)):
            yield {
                "oid": oid,
                "rolname": name,
                "rolinherit": True,
                "rolcanlogin": oid == _CALLER_OID,
                "rolconnlimit": -1,
            }

    def _list_settings(self) -> Rows:
        for name, setting in SETTINGS.items():
            yield {
                **dict.fromkeys(("boot_val", "reset_val"), setting.default),
                "name": setting.name,
                "setting": self._changed.get(name, setting.default),
                "short_desc": setting.description,
                "context": "user" if setting.accepts else "internal",
                "vartype": "string",
                "source": "session" if name in self._changed else "default",
            }


def _describe_column(column: Column, number: int) -> dict[str, Any]:
    kind, modifier = type_of(column.type), modifier_of(column.type)
    precision, scale = divmod(modifier - 4, 1 << 16) if modifier > 0 else (None, None)
    return {
        **dict.fromkeys(("attname", "column_name"), column.name),
        **dict.fromkeys(("attnum", "ordinal_position"), number),
        "atttypid": kind.oid,
        "atttypmod": modifier,
        "attlen": kind.size,
        "attndims": int(kind.element is not None),
        "attstattarget": -1,
        "attstorage": "p",
        "attislocal": True,
        "table_catalog": DATABASE,
        "table_schema": SCHEMA,
        "is_nullable": "YES",
        "data_type": kind.spelled if kind.element is None else "ARRAY",
        "udt_name": kind.name,
        "numeric_precision": precision,
        "numeric_scale": scale,
    }


def _list_databases() -> Rows:
    yield {
        **dict.fromkeys(("datcollate", "datctype"), "C"),
        "oid": _DATABASE_OID,
        "datname": DATABASE,
        "datdba": _OWNER_OID,
        "dattablespace": _TABLESPACE["oid"],
        "encoding": _UTF8,
        "datlocprovider": "c",
        "datallowconn": True,
        "datconnlimit": -1,
    }


def _list_schemas() -> Rows:
    for name, oid in _SCHEMAS.items():
        named = dict.fromkeys(("nspname", "schema_name"), name)
        yield {**named, "oid": oid, "nspowner": _OWNER_OID, "catalog_name": DATABASE, "schema_owner": OWNER}


def _list_functions() -> Rows:
    """Lists the input and output functions that pg_type refers to. Drivers recognize a type by these functions."""
    results = {_function_prefix(kind): _ANYARRAY_OID if kind.element else oid for oid, kind in BY_OID.items()}
    for oid, (prefix, ending) in enumerate(product(results, TYPE_FUNCTIONS.values()), _FIRST_FUNCTION_OID):
        yield {
            "oid": oid,
            "proname": prefix + ending,
            "pronamespace": _SCHEMAS["pg_catalog"],
            "proowner": _OWNER_OID,
            "prokind": "f",
            "prorettype": {"out": _CSTRING_OID, "send": BY_NAME["bytea"].oid}.get(ending, results[prefix]),
        }


def _function_prefix(kind: PgType) -> str:
    if kind.element is not None:
        return "array_"
    separated = kind.category in {"D", "T"} or kind.name in {"json", "jsonb", "numeric", "uuid"}
    return f"{kind.name}_" if separated else kind.name


def _list_types() -> Rows:
    arrays = {kind.element.oid: oid for oid, kind in BY_OID.items() if kind.element is not None}
    for oid, kind in BY_OID.items():
        yield {
            "oid": oid,
            "typname": kind.name,
            "typnamespace": _SCHEMAS["pg_catalog"],
            "typowner": _OWNER_OID,
            "typlen": kind.size,
            "typtype": "b",
            "typcategory": kind.category,
            "typisdefined": True,
            "typdelim": ",",
            "typelem": 0 if kind.element is None else kind.element.oid,
            "typarray": arrays.get(oid, 0),
            **{column: _function_prefix(kind) + ending for column, ending in TYPE_FUNCTIONS.items()},
            "typalign": "i",
            "typstorage": "p",
            "typtypmod": -1,
        }
