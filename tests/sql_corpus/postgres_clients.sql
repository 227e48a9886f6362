-- What programs and drivers ask a server, written after their sources and logs. Each statement follows a line that
-- names it and says how many rows it has over the catalogue of tests/unit/features/sql/postgres/test_dialect.py.

-- dbeaver: session, 1
SELECT current_schema(),session_user;
-- dbeaver: database, 1
SELECT db.oid,db.* FROM pg_catalog.pg_database db WHERE 1 = 1 AND datallowconn AND NOT datistemplate OR db.datname ='dwd'
ORDER BY db.datname;
-- dbeaver: setting, 1
select * from pg_catalog.pg_settings where name='standard_conforming_strings';
-- dbeaver: version, 1
SELECT version();
-- dbeaver: keywords, 1
select string_agg(word, ',') from pg_catalog.pg_get_keywords() where word <> ALL ('{a,abs,absolute,action}'::text[]);
-- dbeaver: probe of a table, 0
SELECT * FROM pg_catalog.pg_enum WHERE 1<>1 LIMIT 1;
-- dbeaver: probe of a column, 0
SELECT reltype FROM pg_catalog.pg_class WHERE 1<>1 LIMIT 1;
-- dbeaver: schemas, 3
SELECT n.oid,n.*,d.description FROM pg_catalog.pg_namespace n
LEFT OUTER JOIN pg_catalog.pg_description d ON d.objoid=n.oid AND d.objsubid=0 AND d.classoid='pg_namespace'::regclass
ORDER BY nspname;
-- dbeaver: types, 44
SELECT t.oid,t.*,c.relkind,format_type(nullif(t.typbasetype, 0), t.typtypmod) as base_type_name, d.description
FROM pg_catalog.pg_type t
LEFT OUTER JOIN pg_catalog.pg_type et ON et.oid=t.typelem
LEFT OUTER JOIN pg_catalog.pg_class c ON c.oid=t.typrelid
LEFT OUTER JOIN pg_catalog.pg_description d ON t.oid=d.objoid
WHERE t.typname IS NOT NULL AND (c.relkind IS NULL OR c.relkind = 'c')
AND (et.typcategory IS NULL OR et.typcategory <> 'C');
-- dbeaver: roles, 2
SELECT a.oid,a.*,pd.description FROM pg_catalog.pg_roles a
left join pg_catalog.pg_shdescription pd on a.oid = pd.objoid ORDER BY a.rolname;
-- dbeaver: tables, 2
SELECT c.oid,c.*,d.description,pg_catalog.pg_get_expr(c.relpartbound, c.oid) as partition_expr,
pg_catalog.pg_get_partkeydef(c.oid) as partition_key FROM pg_catalog.pg_class c
LEFT OUTER JOIN pg_catalog.pg_description d ON d.objoid=c.oid AND d.objsubid=0 AND d.classoid='pg_class'::regclass
WHERE c.relnamespace=2200 AND c.relkind not in ('i','I','c');
-- dbeaver: sizes, 2
select c.oid,pg_catalog.pg_total_relation_size(c.oid) as total_rel_size,pg_catalog.pg_relation_size(c.oid) as rel_size
FROM pg_class c WHERE c.relnamespace=2200;
-- dbeaver: columns, 5
SELECT c.relname,a.*,pg_catalog.pg_get_expr(ad.adbin, ad.adrelid, true) as def_value,dsc.description,dep.objid
FROM pg_catalog.pg_attribute a
INNER JOIN pg_catalog.pg_class c ON (a.attrelid=c.oid)
LEFT OUTER JOIN pg_catalog.pg_attrdef ad ON (a.attrelid=ad.adrelid AND a.attnum = ad.adnum)
LEFT OUTER JOIN pg_catalog.pg_description dsc ON (c.oid=dsc.objoid AND a.attnum = dsc.objsubid)
LEFT OUTER JOIN pg_depend dep on dep.refobjid = a.attrelid AND dep.deptype = 'i' and dep.refobjsubid = a.attnum
and dep.classid = dep.refclassid
WHERE NOT a.attisdropped AND c.relkind not in ('i','I','c') AND c.relnamespace=2200 ORDER BY a.attnum;
-- dbeaver: constraints, 0
SELECT c.oid,c.*,t.relname as tabrelname,rt.relnamespace as refnamespace,d.description,
case when c.contype='c' then "substring"(pg_get_constraintdef(c.oid), 7) else null end consrc_copy
FROM pg_catalog.pg_constraint c
INNER JOIN pg_catalog.pg_class t ON t.oid=c.conrelid
LEFT OUTER JOIN pg_catalog.pg_class rt ON rt.oid=c.confrelid
LEFT OUTER JOIN pg_catalog.pg_description d ON d.objoid=c.oid AND d.objsubid=0 AND d.classoid='pg_constraint'::regclass
WHERE t.relnamespace=2200 ORDER BY c.oid;
-- dbeaver: indexes, 0
SELECT i.*,i.indkey as keys,c.relname,c.relnamespace,c.relam,c.reltablespace,tc.relname as tabrelname,dsc.description,
pg_catalog.pg_get_expr(i.indpred, i.indrelid) as pred_expr,pg_catalog.pg_get_expr(i.indexprs, i.indrelid, true) as expr,
pg_catalog.pg_relation_size(i.indexrelid) as index_rel_size,
pg_catalog.pg_stat_get_numscans(i.indexrelid) as index_num_scans
FROM pg_catalog.pg_index i
INNER JOIN pg_catalog.pg_class c ON c.oid=i.indexrelid
INNER JOIN pg_catalog.pg_class tc ON tc.oid=i.indrelid
LEFT OUTER JOIN pg_catalog.pg_description dsc ON i.indexrelid=dsc.objoid
WHERE c.relnamespace=2200 ORDER BY tabrelname, c.relname;
-- dbeaver: inheritance, 0
SELECT i.*,c.relnamespace FROM pg_catalog.pg_inherits i,pg_class c WHERE i.inhrelid=1 AND c.oid=i.inhparent
ORDER BY i.inhseqno;
-- dbeaver: data, 2
SELECT x.* FROM public.sales AS x;

-- grafana: version, 1
SELECT current_setting('server_version_num')::int/100 as version;
-- grafana: timescale, 0
SELECT extversion FROM pg_extension WHERE extname = 'timescaledb';
-- grafana: schemas, 1
SELECT schema_name AS "name" FROM information_schema.schemata
WHERE schema_name NOT IN ('information_schema', 'pg_catalog', 'pg_toast') ORDER BY schema_name;
-- grafana: tables, 2
SELECT CASE WHEN quote_ident(table_schema) IN (
    SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
    FROM generate_series(
        array_lower(string_to_array(current_setting('search_path'),','),1),
        array_upper(string_to_array(current_setting('search_path'),','),1)) as i,
      string_to_array(current_setting('search_path'),',') s)
  THEN quote_ident(table_name) ELSE quote_ident(table_schema) || '.' || quote_ident(table_name) END AS "table"
FROM information_schema.tables WHERE quote_ident(table_schema) NOT IN ('information_schema', 'pg_catalog')
ORDER BY CASE WHEN quote_ident(table_schema) IN (
    SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
    FROM generate_series(
        array_lower(string_to_array(current_setting('search_path'),','),1),
        array_upper(string_to_array(current_setting('search_path'),','),1)) as i,
      string_to_array(current_setting('search_path'),',') s)
  THEN 0 ELSE 1 END, 1;
-- grafana: columns, 2
SELECT quote_ident(column_name) AS "column", data_type AS "type" FROM information_schema.columns
WHERE CASE WHEN array_length(parse_ident('sales'),1) = 2
  THEN quote_ident(table_schema) = (parse_ident('sales'))[1] AND quote_ident(table_name) = (parse_ident('sales'))[2]
  ELSE quote_ident(table_name) = 'sales' AND quote_ident(table_schema) IN (
    SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
    FROM generate_series(
        array_lower(string_to_array(current_setting('search_path'),','),1),
        array_upper(string_to_array(current_setting('search_path'),','),1)) as i,
      string_to_array(current_setting('search_path'),',') s) END;
-- grafana: $__timeGroupAlias and $__timeFilter, 1
SELECT floor(extract(epoch from "time")/300)*300 AS "time", avg(amount) AS "value" FROM sales
WHERE "time" BETWEEN '2026-01-01T00:00:00Z' AND '2026-01-01T00:03:00.123Z' GROUP BY 1 ORDER BY 1;
-- grafana: $__timeEpoch and $__timeFrom, 2
SELECT extract(epoch from "time") as "time", amount FROM sales WHERE "time" >= '2026-01-01T00:00:00Z' ORDER BY 1 LIMIT 50;

-- pgjdbc: name of a type, 1
SELECT n.nspname = ANY(current_schemas(true)), n.nspname, t.typname FROM pg_catalog.pg_type t
JOIN pg_catalog.pg_namespace n ON t.typnamespace = n.oid WHERE t.oid = 114;
-- pgjdbc: kind of a type, 1
SELECT typinput='pg_catalog.array_in'::regproc as is_array, typtype, typname, pg_type.oid FROM pg_catalog.pg_type
LEFT JOIN (select ns.oid as nspoid, ns.nspname, r.r from pg_namespace as ns
  join (select s.r, (current_schemas(false))[s.r] as nspname
    from generate_series(1, array_upper(current_schemas(false), 1)) as s(r)) as r using (nspname)) as sp
ON sp.nspoid = typnamespace WHERE pg_type.oid = 1009 ORDER BY sp.r, pg_type.oid DESC;
-- npgsql: arrays are known by their receive function, 22
SELECT t.oid, r.rngsubtype, (SELECT rngtypid FROM pg_range WHERE rngmultitypid = t.oid) FROM pg_type t
LEFT JOIN pg_proc p ON p.oid = t.typreceive LEFT JOIN pg_range r ON r.rngtypid = t.oid WHERE p.proname = 'array_recv';
-- adbc: types are known by their receive function, 2
SELECT oid FROM pg_catalog.pg_type WHERE typsend != 0 AND typreceive::TEXT IN ('int8recv', 'timestamptz_recv');
-- pgcli: functions, 1
SELECT p.proargtypes::regtype[]::text[] FROM pg_proc p WHERE p.prorettype::regtype != 'trigger'::regtype AND proname = 'boolin';
-- sqlalchemy: casts to regclass, 2
SELECT pg_get_serial_sequence(CAST(CAST(attrelid AS REGCLASS) AS TEXT), attname) FROM pg_attribute
WHERE attrelid = CAST('sales' AS REGCLASS);
-- asyncpg: switches compilation off, 1
SELECT current_setting('jit'), set_config('jit', 'off', false);
