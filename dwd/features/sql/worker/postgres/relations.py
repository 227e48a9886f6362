"""The tables of pg_catalog and information_schema that clients read, with their columns.

A column is written as NAME:TYPE. If a row has no value for a column, the type's default is used.

Source: PostgreSQL 15 manual, "System Catalogs" and "The Information Schema". Columns that no client reads are left out.
"""

from collections.abc import Iterable, Mapping

import pyarrow as pa

INFORMATION = "information_schema."

_TYPES: Mapping[str, tuple[pa.DataType, object]] = {
    "oid": (pa.int64(), 0),
    "int": (pa.int32(), 0),
    "count": (pa.int32(), None),
    "real": (pa.float32(), -1),
    "bool": (pa.bool_(), False),
    "char": (pa.string(), ""),
    "text": (pa.string(), None),
    "time": (pa.timestamp("us", "UTC"), None),
    "ints": (pa.list_(pa.int32()), None),
    "texts": (pa.list_(pa.string()), None),
}

COLUMNS = {
    "pg_am": "oid:oid amname:text amhandler:text amtype:char",
    "pg_attrdef": "oid:oid adrelid:oid adnum:int adbin:text",
    "pg_attribute": "attrelid:oid attname:text atttypid:oid attstattarget:int attlen:int attnum:int attndims:int "
    "atttypmod:int attbyval:bool attalign:char attstorage:char attcompression:char attnotnull:bool atthasdef:bool "
    "attidentity:char attgenerated:char attisdropped:bool attislocal:bool attinhcount:int attcollation:oid "
    "attacl:texts attoptions:texts attfdwoptions:texts",
    "pg_auth_members": "roleid:oid member:oid grantor:oid admin_option:bool",
    "pg_class": "oid:oid relname:text relnamespace:oid reltype:oid reloftype:oid relowner:oid relam:oid "
    "relfilenode:oid reltablespace:oid relpages:int reltuples:real reltoastrelid:oid relhasindex:bool relisshared:bool "
    "relpersistence:char relkind:char relnatts:int relchecks:int relhasrules:bool relhastriggers:bool "
    "relhassubclass:bool relrowsecurity:bool relforcerowsecurity:bool relispopulated:bool relreplident:char "
    "relispartition:bool relacl:texts reloptions:texts relpartbound:text",
    "pg_collation": "oid:oid collname:text collnamespace:oid collowner:oid collprovider:char collencoding:int "
    "collcollate:text collctype:text",
    "pg_constraint": "oid:oid conname:text connamespace:oid contype:char condeferrable:bool condeferred:bool "
    "convalidated:bool conrelid:oid contypid:oid conindid:oid conparentid:oid confrelid:oid confupdtype:char "
    "confdeltype:char confmatchtype:char conislocal:bool conkey:ints confkey:ints conbin:text",
    "pg_cursors": "name:text",
    "pg_database": "oid:oid datname:text datdba:oid encoding:int datlocprovider:char datistemplate:bool "
    "datallowconn:bool datconnlimit:int dattablespace:oid datcollate:text datctype:text daticulocale:text datacl:texts",
    "pg_depend": "classid:oid objid:oid objsubid:int refclassid:oid refobjid:oid refobjsubid:int deptype:char",
    "pg_description": "objoid:oid classoid:oid objsubid:int description:text",
    "pg_enum": "oid:oid enumtypid:oid enumsortorder:real enumlabel:text",
    "pg_extension": "oid:oid extname:text extowner:oid extnamespace:oid extrelocatable:bool extversion:text "
    "extconfig:ints extcondition:texts",
    "pg_index": "indexrelid:oid indrelid:oid indnatts:int indnkeyatts:int indisunique:bool indisprimary:bool "
    "indisexclusion:bool indimmediate:bool indisclustered:bool indisvalid:bool indisready:bool indisreplident:bool "
    "indkey:ints indcollation:ints indclass:ints indoption:ints indexprs:text indpred:text indnullsnotdistinct:bool",
    "pg_inherits": "inhrelid:oid inhparent:oid inhseqno:int inhdetachpending:bool",
    "pg_language": "oid:oid lanname:text",
    "pg_namespace": "oid:oid nspname:text nspowner:oid nspacl:texts",
    "pg_opclass": "oid:oid opcmethod:oid opcname:text opcnamespace:oid opcintype:oid opcdefault:bool",
    "pg_policy": "oid:oid polname:text polrelid:oid polcmd:char polpermissive:bool polroles:ints polqual:text "
    "polwithcheck:text",
    "pg_proc": "oid:oid proname:text pronamespace:oid proowner:oid prolang:oid prokind:char prosecdef:bool "
    "proretset:bool provolatile:char pronargs:int prorettype:oid proargtypes:ints proallargtypes:ints "
    "proargmodes:texts proargnames:texts proargdefaults:text prosrc:text proacl:texts",
    "pg_publication": "oid:oid pubname:text pubowner:oid puballtables:bool",
    "pg_publication_namespace": "oid:oid pnpubid:oid pnnspid:oid",
    "pg_publication_rel": "oid:oid prpubid:oid prrelid:oid prqual:text prattrs:ints",
    "pg_range": "rngtypid:oid rngsubtype:oid rngmultitypid:oid rngcollation:oid",
    "pg_rewrite": "oid:oid rulename:text ev_class:oid ev_type:char ev_enabled:char is_instead:bool",
    "pg_roles": "oid:oid rolname:text rolsuper:bool rolinherit:bool rolcreaterole:bool rolcreatedb:bool "
    "rolcanlogin:bool rolreplication:bool rolconnlimit:int rolvaliduntil:time rolbypassrls:bool rolconfig:texts",
    "pg_sequence": "seqrelid:oid seqtypid:oid seqstart:oid seqincrement:oid seqmax:oid seqmin:oid seqcache:oid "
    "seqcycle:bool",
    "pg_settings": "name:text setting:text unit:text category:text short_desc:text extra_desc:text context:text "
    "vartype:text source:text min_val:text max_val:text enumvals:texts boot_val:text reset_val:text",
    "pg_shdescription": "objoid:oid classoid:oid description:text",
    "pg_statistic_ext": "oid:oid stxrelid:oid stxname:text stxnamespace:oid stxstattarget:int stxkind:texts",
    "pg_tables": "schemaname:text tablename:text tableowner:text tablespace:text hasindexes:bool hasrules:bool "
    "hastriggers:bool rowsecurity:bool",
    "pg_tablespace": "oid:oid spcname:text spcowner:oid spcacl:texts spcoptions:texts",
    "pg_trigger": "oid:oid tgrelid:oid tgname:text tgfoid:oid tgtype:int tgenabled:char tgisinternal:bool "
    "tgconstraint:oid",
    "pg_type": "oid:oid typname:text typnamespace:oid typowner:oid typlen:int typbyval:bool typtype:char "
    "typcategory:char typispreferred:bool typisdefined:bool typdelim:char typrelid:oid typelem:oid typarray:oid "
    "typinput:text typoutput:text typreceive:text typsend:text typalign:char typstorage:char typnotnull:bool "
    "typbasetype:oid typtypmod:int typndims:int typcollation:oid typdefault:text typacl:texts",
    "pg_views": "schemaname:text viewname:text viewowner:text definition:text",
    f"{INFORMATION}columns": "table_catalog:text table_schema:text table_name:text column_name:text "
    "ordinal_position:int column_default:text is_nullable:text data_type:text character_maximum_length:count "
    "numeric_precision:count numeric_scale:count udt_name:text",
    f"{INFORMATION}key_column_usage": "constraint_schema:text constraint_name:text table_catalog:text "
    "table_schema:text table_name:text column_name:text ordinal_position:int",
    f"{INFORMATION}schemata": "catalog_name:text schema_name:text schema_owner:text",
    f"{INFORMATION}table_constraints": "constraint_schema:text constraint_name:text table_catalog:text "
    "table_schema:text table_name:text constraint_type:text",
    f"{INFORMATION}tables": "table_catalog:text table_schema:text table_name:text table_type:text "
    "is_insertable_into:text",
    f"{INFORMATION}views": "table_catalog:text table_schema:text table_name:text view_definition:text",
}


def build_catalog_table(relation: str, rows: Iterable[Mapping[str, object]]) -> pa.Table:
    listed = list(rows)
    columns = {}
    for column in COLUMNS[relation].split():
        name, _, kind = column.partition(":")
        arrow, blank = _TYPES[kind]
        columns[name] = pa.array([row.get(name, blank) for row in listed], arrow)
    return pa.table(columns)
