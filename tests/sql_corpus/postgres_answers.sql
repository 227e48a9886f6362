-- What tests/integration/test_sql_postgres_answers.py asks both PostgreSQL and dwd, one case a line.
-- An expression is computed for each row of the table t, which postgres_answers.py defines.
-- "-- with" gives parameters as JSON. "-- refused" marks what PostgreSQL answers and dwd refuses.
-- No case depends on digits of a quotient beyond the 14th; test_rounding.py compares ties with exact arithmetic.

-- Arithmetic
7 / 2
-7 / 2
i / 2
b / 1024 / 1024
i / 2.0
n / 3
f / 2
1 / 0
i / 0
n / 0
f / 0
1.0 / 0
10 / i
10 / nullif(i, 0)
i % 0
n % 0
i % 3
n % 2
mod(i, 3)
div(n, 2)
case when i <> 0 then 10 / i end
0.3 / 0.1 = 3
floor(0.3 / 0.1)
100.0 * i / 8
i + '1'
i / '2'
n * '1.005'
2147483647 + 1
b * b
n * n
n + i
-n
0.1 + 0.2
f * 3
r * 3
r = 0.1
r + n
2 ^ 10
2 ^ 3 ^ 2
power(n, 2)
power(0, -1)
power(-8, 0.5)
exp(1000::float8)
sqrt(-1)
sqrt(abs(i))
cbrt(27)
ln(0)
log(100)
log(2, 8)
exp(1)
pi()
abs(n)
@ i
sign(n)
sign(f) / 2
i & 3
i | 8
~i
1 << 4
i >> 1
i # 1 -- refused
gcd(i, 21)
lcm(4, 6)
factorial(5) / 7
1e3
1.5e-3
1e-1 + 2e-1 = 0.3
b / 1e6
12345678901234567890 / 1000 > 0
greatest(i, 1, null)
least(n, f)
width_bucket(n, 0, 10, 5)
degrees(atan2(1, 1))

-- Rounding and casts
round(2.5)
round(2.5::float8)
round(n)
round(f)
round(n, 1)
round(n, 4)
round(n, -1)
round(i, 2)
round(i) / 2
trunc(i) / 2
floor(i) / 2
round(5 / 2.0)
(5 / 2.0)::int
round(2.01 / 2, 2)
round(100.0 * i / 3, 2)
round(f::numeric, 5)
round(1.0049::float8::numeric, 2)
trunc(n)
trunc(n, 1)
trunc(2.3 / 2, 2)
ceil(n)
ceiling(f)
floor(n)
n::int
f::int
2.5::int
'2.5'::int
' 12 '::int
'1e2'::int
''::int
k::int
k::numeric
k::float8
i > '2.5'
i = '7'
n = '2.501'
n between '2.501' and '3'
i in ('7', '0')
coalesce(n, '1.234')
1.23456::numeric
'1.23456'::numeric
cast(n as decimal)
b::numeric
i::numeric / 2
f::numeric
(f / 7)::numeric
f::numeric * k::numeric
f::numeric::text
n::numeric(8, 1)
n::numeric(2, 1)
n::numeric(8)
1.005::float8::numeric(5, 2)
'NaN'::numeric -- refused
0.123456789::float
b::float
cast(n as float(53))
n::real
70000::smallint
'abcdef'::varchar(3)
s::varchar(2)
cast(s as character varying(4))
s::char
s::char(6)
s::char(6) || '|'
length('a'::char(3))
'a'::char(3) = 'a '
b::varchar(2)
'yes'::bool
'off'::boolean
' t '::bool
'maybe'::bool
o::int
i::bool
o = 't'
'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'::uuid
x'1f'::int -- refused
b'101'
5::bit(4) -- refused
pg_typeof(i)
pg_typeof(s)
pg_typeof(n)
pg_typeof(f)::text

-- Text forms
i
n
f
r
s
d
ts
tz
a
w
y
o
null
true
f::text
n::text
o::text
a::text
w::text
y::text
tz::text
0.5::numeric(2, 2)::text
1e15::float8
1234567890123456::float8
1e-5::float8
1e100::float8
1234567::real
'inf'::float8::text
'nan'::float8
'v' || f
'v' || o
concat(s, o, f, a)
concat_ws('-', s, i, o)
row(1, 'a b', null)
(i, s)::text
array[true, false]::text
array[[1, 2], [3, 4]] -- refused

-- Byte strings
'\x616263'::bytea
bytea '\x00ff'
cast('a\000\\b' as bytea)
'é'::bytea
E'\\x4142'::bytea
'\x6'::bytea
'\x'::bytea
y = '\x616263'
y in ('\x00ff', 'abc')
y || '\x0102'
('\x' || '6162')::bytea
length(y)
octet_length(y)
encode(y, 'hex')
encode(y, 'base64')
encode(repeat('a', 60)::bytea, 'base64')
decode('6162', 'hex')
decode('YWJj', 'base64')
md5(y)
sha256(y)
encode(sha256('abc'), 'hex')
convert_to(s, 'UTF8')
convert_from('\x6162', 'UTF8')
array['\x6162']::bytea[]

-- Patterns
'my_file' like 'my\_f%'
s like 'my\_%'
s not like '%\%%'
s ilike 'MY\_%'
s not ilike 'MY\_%'
s like '%\\%'
s like 'B%'
s ~~ 'my\_%'
s like s
s like 'my' || '\_%'
s like 'my!_%' escape '!'
s like '%\%' escape ''
s ilike '%ÄR%'
'é_' like '_\_'
'É_' ilike '_\_'
s like null
s like any(array['B%', 'm%']) -- refused
'Bonn' similar to 'B%'
s similar to '(B|m)%'
s not similar to 'B_n+'
s similar to 'B.*'
s similar to '[A-C]on{2}'
s similar to 'my\_%'
s similar to 'B' || '%'
'%' similar to '[%_]'
'12' similar to '\d+'
s similar to 'my!_%' escape '!' -- refused
s ~ 'on'
s ~* '^b'
s !~ 'n$'
s !~* 'FILE'
s ~ '\yfile\y' -- refused
s ~ '\bBonn' -- refused
E'a\nb' ~ 'a.b'
'Ärger' ~ '^\w+$'
'é' ~ '[[:alpha:]]'
'é-' ~ '^[\w-]+$'
s ~ '(n)\1' -- refused
s ~ k
regexp_replace(s, 'n', 'x')
regexp_replace(s, '[aeiou]', '', 'gi')
regexp_replace(s, '(.)(.)', '\2\1')
regexp_replace(s, 'n+', '<\&>')
regexp_replace(s, '\W', '', 'g')
regexp_replace(E'a\nb', '^', '>', 'gn')
regexp_replace('abc', 'a|ab', '')
select regexp_replace('abc', p, '') from (values ('a|ab')) v(p) -- refused
select regexp_replace('a|bc', p, '') from (values ('a\|'), ('b+'), (null)) v(p) order by 1
substring('pay 12.50' from '\d+|\d+\.\d+') -- refused
regexp_replace('a.tar.gz', '(\.tar|\.tar\.gz|\.zip)', '') -- refused
substring('pay 12.50' from '\d+\.\d+|\d+')
regexp_replace(s || ' ', '^\s+|\s+$', '', 'g')
regexp_match(s, '(?i)^(b.|m.)(.)')
regexp_split_to_array('a, b;c', ', |;')
regexp_replace(s, $1, '') -- with ["^.|.$"]
select timestamptz '2024-07-01 12:00+00' at time zone z from (values ('CET')) v(z) -- refused
select timestamptz '2024-07-01 12:00+00' at time zone z from (values ('Europe/Berlin'), ('UTC')) v(z) order by 1
regexp_match(s, '(.)(n+)')
regexp_match(s, 'o.')
regexp_matches(s, '(o)(n)')
regexp_matches(s, '[a-f]', 'g')
regexp_split_to_array(s, '[_ ]')
regexp_split_to_table('a b', '\s+')
regexp_like(s, 'on')
regexp_count(s, 'n')
regexp_substr(s, 'n+')
substring(s from 'o.')
substring(s from '_(.*)')
substring('a2b' from '2')

-- Strings
length(s)
char_length(s)
octet_length(s)
bit_length(s)
upper(s)
lower(s)
upper('ß')
initcap(s)
substring(s from 2 for 3)
substring(s, 0, 3)
substring(s, -1, 4)
substr(s, -2)
substr(s, i, 2)
substr(s, 2, -1)
substring(s for 2)
left(s, -1)
right(s, i)
lpad(s, 6, 'xy')
lpad(s, 6)
rpad(s, 6)
trim(s)
trim(both 'Bn' from s)
trim(chr(160) || 'a ')
ltrim(s)
rtrim(s, 'n')
btrim(s, 'n')
position('n' in s)
strpos(s, '')
replace(s, '', 'x')
replace(s, 'n', 'm')
translate(s, 'no', 'x')
overlay(s placing 'x' from 2 for 2)
split_part(s, '_', 2)
split_part(s, '_', -1)
split_part(s, '_', 0)
split_part(s, '', 1)
repeat(s, i)
reverse(s)
ascii(s)
chr(228)
chr(0)
md5(s)
to_hex(255)
to_hex(i)
starts_with(s, 'B')
s || null
s || i
format('%s has %s%%', s, i)
format('%I = %L', 'a b', s)
format('%2$s %1$s', 1, 2)
format('%5s', i)
quote_literal(s)
quote_nullable(s)
quote_ident(s)
E'a\tb\x41\101'
E'\u00e4'
$$it's$$
s < 'a'
nullif(s, '')
coalesce(s, 'none')
pg_size_pretty(b)
to_char(n, '999.99') -- refused
to_number('12', '99') -- refused

-- Dates and times
d + 1
d - date '2020-01-01'
(d - date '2020-01-01') / 7
d - '2020-01-01'
d + interval '1 month'
ts + '1 day'
ts - timestamp '2022-01-01 12:00'
tz - timestamptz '2022-01-01 12:00+00'
d + time '10:00'
ts::date
ts::time
tz::date
ts::timestamp(0)
ts::timestamp(1)
tz::timestamptz(0)
ts::time(0) -- refused
ts > '2022-01-01'
d = '2024-02-29 10:00'
'2024-01-01 10:00+02'::timestamp
'2024-01-01T10:00:00+02:00'::timestamptz
'2024-02-30'::date
'01/02/03'::date
'1/2/2024'::date
'20240102'::date
'Jan 2, 2024'::date -- refused
'infinity'::date
'epoch'::timestamp
'2024-01-01 00:00:00.1234567'::timestamp
time '23:00' + interval '2 hours'
tz at time zone 'Europe/Berlin'
ts at time zone 'America/New_York'
tz at time zone 'UTC+2'
tz at time zone '+02'
tz at time zone 'CET'
tz at time zone 'PST'
d at time zone 'Europe/Berlin'
extract(year from d)
extract(year from d) / 10
extract(month from ts) / 5
extract(dow from d)
extract(isodow from d)
extract(doy from d)
extract(week from d)
extract(quarter from tz)
extract(century from d)
extract(second from ts)
extract(milliseconds from ts)
extract(microseconds from ts)
extract(epoch from tz)
extract(epoch from d)
extract(epoch from ts)::bigint
date_part('second', ts)
date_part('hour', ts) / 2
date_trunc('month', d)
date_trunc('week', ts)
date_trunc('hour', tz)
date_trunc('century', ts)
date_trunc('day', tz, 'Europe/Berlin')
date_bin('15 minutes', ts, timestamp '2000-01-01')
date(ts)
age(ts, timestamp '2000-01-31')
age(d, date '2022-03-31')
make_date(2024, 2, 29)
make_date(extract(year from d)::int, 1, 1)
make_time(1, 2, 3.5)
make_timestamp(2024, 1, 2, 3, 4, 5)
to_timestamp(1700000000.5)
to_char(ts, 'YYYY-MM-DD HH24:MI:SS.MS')
to_char(d, 'Dy, DD Mon YY')
to_char(tz, 'Month FMMonth FMDD "Q"Q IYYY-IW HH12 AM')
to_char(d, 'DDth') -- refused
to_date('29.02.2024', 'DD.MM.YYYY')
to_timestamp('2024-01-02 03:04', 'YYYY-MM-DD HH24:MI')
isfinite(d)
current_date - current_date
length(current_date::text)
now() > tz

-- Intervals
interval '1 year 2 months 3 days 04:05:06.5'
interval '14 months'::text
interval '-1 day'
interval '-1 year -1 month'
interval '-1 day 2 hours'
interval '-1 month 2 days 3 hours'
interval '1 day -2 hours'
interval '1.5 days'
interval '1.5 months'
interval '1.5 years'
interval '1.5 weeks'
interval '36 hours'
interval '0'
interval '90' minute
interval '1:30'
interval '1h 30m'
interval '2 days ago'
interval 'P1DT2H' -- refused
interval '1 day' * i
interval '1 month' * 1.5
interval '1 day' * n
interval '1 month' / 7
interval '1 hour' / 0
interval '1 day' = interval '24 hours'
(i || ' days')::interval
extract(epoch from interval '1 year 1 day')
extract(day from interval '50 hours')
date_trunc('hour', interval '1 day 02:30')
justify_hours(interval '36 hours') -- refused
make_interval(days => i) -- refused

-- Arrays
1 = any('{"1","2"}')
i = any('{7,0}')
i <> all('{7}')
n = any('{2.501}')
d = any('{2024-02-29}')
s = any('{Bonn,"a b"}')
1 = any(a)
9 <> all(a)
i = any(array[7, null])
cast('{1,2}' as int[])
'{a,"b c",NULL,"NULL"}'::text[]
'{1.2345}'::numeric[]
'{1.5}'::int[]
'{}'::int[]
array[1, 2]
a = '{1,2,3}'
a[1]
a[0]
a[-1] -- refused
a[id - 2]
a[2:3]
a[:2]
a[-1:2] -- refused
a[1:-1] -- refused
a || 4
0 || a
a || array[4]
a || '{4}'
a @> array[1]
a @> '{1}'
a <@ array[1, 2, 3, 5]
a && array[5]
a < array[5, 1]
array_length(a, 1)
cardinality(a)
array_upper(a, 1)
array_append(a, 1)
array_prepend(1, a)
array_cat(a, a)
array_position(a, 2)
array_position(a, null)
array_remove(a, null)
array_replace(a, 1, 9)
array_to_string(a, ',')
array_to_string(a, ',', '*')
array_to_string(array[f], ',')
string_to_array(s, '_')
string_to_array(s, '')
string_to_array(s, null)
unnest(a)
generate_series(1, 2)
generate_subscripts(a, 1)
array(select 1)

-- JSON
j::json
j::jsonb
j::json -> 'a'
j::json ->> 'a'
j::jsonb -> 'b' ->> 0
j::json -> 'b' -> -1
j::json ->> 'c'
j::json -> 'c'
j::json -> 'a' is null
j::json ->> 'a' = '1'
o and j::json -> 'a' is not null
(j::json ->> 'a')::numeric
j::json ->> '0'
j::jsonb ->> 'b'
'{"a.b": 1}'::json ->> 'a.b'
'{"/a": 1, "a": 2}'::json ->> '/a'
'{"*": 1}'::json ->> '*'
'{"$ref": 1}'::json ->> '$ref'
'{"a": 1.50}'::json ->> 'a'
'{"a": 1, "a": 2}'::jsonb ->> 'a'
'{"bb":1,"c":[1,2]}'::jsonb::text
'{"a":1,"b":2}'::jsonb = '{"b": 2, "a": 1}'::jsonb
j::jsonb = '[1,2]'
'{"a": 1}'::jsonb || '{"b": 2}' -- refused
j::jsonb @> '{"a": 1}' -- refused
j::json #>> '{b,0}'
j::jsonb #> array['b']
j::jsonb#>'{b}'->-1
j::jsonb ? 'a' -- refused
(j::jsonb)['a']
'{'::json
json_typeof(j::json)
jsonb_typeof(j::jsonb -> 'a')
json_array_length('[1,2]')
json_array_length(j::json)
json_extract_path_text(j::json, 'b', '0')
json_extract_path(j::json, 'a')
json_build_object('i', i, 's', s, 'ts', ts)
jsonb_build_array(i, n, o)
to_json(s)
to_json(ts)
to_jsonb(tz)
to_json(y)
array_to_json(a)
row_to_json(row(i, s))
json_array_elements('[1,"a"]')
jsonb_array_elements_text('[1,"a"]')
json_object_keys('{"a":1,"b":2}')

-- Conditions and names
i in (7, null)
i not in (7, null)
i is distinct from 7
o is not true
o is unknown
o and null
not o
i between 0 and 7
(i, s) = (7, 'Bonn')
(i, id) < (7, 2)
(i, id) in ((7, 1), (0, 5))
(i, s) is null
(i, id) is not null
case i when 7 then 'x' end
case when o then 1 else i end
exists(select 1)
(select max(i) from t)
(select i from t)
(select t.i / 2)
i as Total
i as "Total"
T.I
num_nulls(i, s) -- refused

-- Windows
row_number() over (order by i desc)
rank() over (order by o) / 2
sum(i) over (order by id) / 2
sum(b) over () / 7
avg(n) over (order by id rows 1 preceding)
lag(i, 1, 0) over (order by id)
first_value(s) over (order by i desc)
ntile(2) over (order by id)
percent_rank() over (order by i)
count(*) over ()
json_agg(i) over (order by id)

-- Aggregates
select count(*), count(i), count(distinct o), min(s), max(d) from t
select sum(i), sum(b), sum(n), sum(f) from t
select sum(id) / count(*), sum(id) / 2, sum(b) / 7 from t
select avg(i), avg(n), avg(f) from t
select round(avg(n), 2), round(avg(id), 1) from t
select round(avg(id)), avg(id)::int from t where id < 5
select round(m), c / 4 from (select avg(id) m, sum(id) c from t where id < 5) x
select sum(i), count(*), array_agg(i), json_agg(i) from t where false
select stddev(i), variance(n), var_pop(f) from t
select stddev(i), corr(i, f), regr_slope(i, f) from t where id = 1
select bool_and(o), bool_or(o), every(o), bit_or(i) from t
select string_agg(s, ',' order by s desc), array_agg(i order by i desc) from t
select array_agg(distinct i), string_agg(distinct s, ',') from t
select string_agg(s, null order by id) from t
select count(*) filter (where i / 2 = 3) from t
select percentile_cont(0.33) within group (order by n) from t
select percentile_disc(0.5) within group (order by i) from t
select mode() within group (order by i) from t
select json_agg(i order by id desc), json_object_agg(id, s) from t
select json_agg(x) from (select id, ts from t order by id) x
select sum(k::numeric) from t
select avg(ts - timestamp '2020-01-01') from t
select sum(ts - timestamp '2020-01-01') from t -- refused

-- Queries
select i from t order by i
select i from t order by i desc
select i from t order by i desc limit 1
select i from t order by i desc nulls last
select s from t order by 1 desc offset 1 fetch first 2 rows only
select b::text from t order by b
select distinct on (o) o, i from t order by o, i desc
select id / 2, count(*) from t group by id / 2 order by id / 2
select round(f), f::text from t group by round(f), f::text order by 1, 2
select o, count(*) from t group by o order by count desc, o
select o, grouping(o), sum(i) from t group by rollup(o) order by 1, 2
select o from t group by o having sum(id) / 2 = 2 order by 1
select count from (select count(*) from t) x
select * from (select 1, 2) x
select x.i / z.id from t x left join t z on z.id = x.id / 2 order by x.id
select id / 2 from t join t u using (id) order by id
select h from t, lateral (select i / 2 h) x order by id
select id from t where exists (select 1 from t u where u.id = t.i / 2)
select id from t where i not in (select i from t where id > 3)
select i from t union select 1 order by 1 desc
select i from t except select 7 order by i
select 10 union select '9' order by 1
with x as (select f v from t) select round(v), v::text from x order by v
with t as (select 2.5 f) select round(f) from t
with recursive x(v) as (select 20 union all select v / 2 from x where v > 1) select * from x
values (1, 'a'), (2, null)
select column1 from (values (1)) v
select * from (values (1, 2)) v(x)
select g from generate_series(1, 3) g
select * from generate_series(5, 1, -2)
select g / 2 from generate_series(1, 3) as x(g)
select * from generate_series(date '2024-01-01', date '2024-01-03', interval '1 day')
select g::date from generate_series(timestamp '2024-01-31', '2024-04-01', '1 month') g
select id, e from t, unnest(a) e order by 1, 2
select * from unnest(array['a', 'b']) with ordinality
select * from json_each('{"a": 1}')
select x from (select 1 p, 'a' q) x
select * from t order by id
select count(*) from generate_series(1, 200) where round(random() * 2) not in (0, 1, 2)

-- Parameters
s like $1 -- with ["my\\_%"]
s ilike $1 -- with ["%\\%%"]
s like '%' || $1 || '%' -- with ["\\_"]
s similar to $1 -- with ["B%"]
s ~ $1 -- with ["^ \\w+"]
i > $1 -- with [6.5]
i > $1 -- with ["6.5"]
i = $1 -- with ["7"]
n = $1 -- with ["2.501"]
i / $1 -- with [2]
i / $1 -- with ["2"]
i / $1 -- with [2.0]
$1::int -- with ["2.5"]
$1::numeric -- with ["1.23456"]
$1::bytea -- with ["\\x616263"]
y = $1 -- with ["\\x616263"]
i = any($1) -- with ["{7,0}"]
i = any($1) -- with [[7, 0]]
s = any($1) -- with [["Bonn"]]
$1::int[] -- with ["{1,2}"]
date_trunc($1, ts) -- with ["day"]
to_char(d, $1) -- with ["YYYY"]
j::json ->> $1 -- with ["a"]

-- Reports and combinations
select to_char(d, 'YYYY-MM'), round(sum(n) / count(*), 2) from t group by to_char(d, 'YYYY-MM') order by 1
select initcap(s), a::text from t group by initcap(s), a::text order by initcap(s)
select to_char(max(ts), 'HH24:MI'), pg_size_pretty(sum(b)), max(f)::text from t
select o, round(100.0 * count(*) / sum(count(*)) over (), 1) from t group by o order by o
select round(100.0 * sum(case when o then 1 else 0 end) / nullif(count(*), 0), 2) from t
select sum(case when o then 1 else 0 end) / count(*), sum(length(s)) / 4 from t
select round(sum(b) / 1024.0 / 1024 / 1024, 2) || ' GB' from t
select round(avg(f)::numeric, 2), round(stddev(n), 3) from t
select floor(extract(epoch from tz) / 300) * 300 as "time", count(*) from t group by 1 order by 1
select b::text from t group by b having b > 1000 order by b + 0
select distinct round(f)::int from t order by round(f)::int
select distinct s::char(3) from t order by s::char(3)
select ts::date from t where ts > '2024-02-29 10:00' order by ts
select date_trunc('year', d)::date, count(*) from t group by date_trunc('year', d) order by 1
select f::text, round(f) from public.t x join public.t using (f) order by x.id
select e from json_array_elements_text('["a"]') e
select value ->> 'a' from jsonb_array_elements('[{"a": 1}]')
select * from regexp_split_to_table('a,b', ',')
select m[1] from regexp_matches('a1b2', '\d', 'g') m
select y / 10 from (select extract(year from d) y from t) x order by 1
with x as (select sum(b) v from t), z as (select * from x) select v / 4 from z
select v / 2 from (select sum(id) v from t union all select 1.5) x order by 1
select (select count(*) from t) / (select max(id) - 3 from t)
select array_to_string(array_agg(s order by id), ', ') from t
select array_agg(i order by id) || array_agg(id order by id) from t
select 7 = any(array_agg(i)) from t
select id from t where not (1 = any(a)) order by id
select id from t where (i, id) > (0, 3) order by id
select id from t where (i, id) in (select i, id from t) order by id
select id from t where i > all(select id from t)
select sum(f) over w / 2 from t window w as (order by i desc) order by id
select max(length(s)) / 4, min(a) from t
select sum(r) from t
select count(distinct (i, o)) from t
select * from (values (1.5), ('2.25')) v
select * from t order by id limit all offset 4
select i from t intersect select id from t
select percentile_cont(array[0.25, 0.5]) within group (order by i) from t
select mode() within group (order by o) from t
select generate_series(1, 3) / 2
select unnest(array[1.0, 2.5]::float8[])::text
select round(unnest(array[0.5, 1.5]::float8[]))
select unnest(string_to_array('1,2', ','))::int
select string_to_array('1,2', ',')::int[]
select (regexp_matches('a12', '(\d+)'))[1]::int
select split_part(s, $1, 1), count(*) from t group by split_part(s, $1, 1) order by 1 -- with ["_"]
select to_char(d, $1), s ~ $2 from t group by to_char(d, $1), s ~ $2 order by 1 -- with ["YYYY", "n"]
select id from t order by id limit $1 -- with ["2"]
select id from t where d = $1 -- with ["2024-02-29 10:00"]
select id from t where ts > $1 -- with ["2024-02-29 14:00+02"]
extract(epoch from ts - timestamp '2020-01-01') / 3600
extract(year from age(date '2030-01-01', d))
extract(hour from tz at time zone 'Asia/Kolkata')
extract(year from d) || '-' || lpad(extract(month from d)::text, 2, '0')
(date_trunc('month', d) + interval '1 month - 1 day')::date
d - extract(dow from d)::int
ts - '2020-01-01'
interval '1 day 2 hours' / 2.5
interval '1 m'
interval '-1:30'
interval '2 hours 1 day'
interval '10:00 1 day' -- refused
'2024-01-01 10:00 CET'::timestamptz
'2024-07-01 10:00 PST'::timestamptz
'2024-07-01 10:00 UTC+2'::timestamptz
'2024-01-01 10:00 PM'::timestamp
'10:00 PM'::time
(id || '/02/03')::date -- refused
timestamp with time zone '2024-01-01'
double precision '1.5'
(-1)::text
- (-i)
(-2) ^ 2
2::numeric ^ 64
1e308::float8 * 10
b::numeric * b
n * 1.19 * 100
0.1::real + 0.2::real
f::numeric % 1
case when o then n else '0.001' end
nullif(n, '2.501')
nullif(k, '')::numeric(8, 2)
greatest(d, '2022-01-01')
reverse(E'e\u0301a')
lower('İ')
left(s, null)
concat(null, null)
concat_ws(null, 'a')
substring(s, position('_' in s) + 1)
replace(s, '\', '/')
regexp_replace(s, '\s+', ' ', 'g')
regexp_replace('abc', 'x*', '-', 'g')
regexp_split_to_array('abc', '')
regexp_match('ac', '(a)(b)?(c)')
substring('a.jpeg' from '\.([^.]+)$')
array_position(w, 'a')
array_append(w, null)
array[s, 'x']
array[n, '1.234']
array[]::text[]
array[1, 2]::text[]
a::float[]
w::varchar(1)[]
'{{1,2},{3,4}}'::int[] -- refused
a[5:6]
a = array[5, null]
(string_to_array(s, '_'))[2]
(j::jsonb -> 'a')::text
json_build_object('a', 1)::text
to_json(f)
to_json(b::numeric * b)
j::json ->> s
(1 + 1)::text
coalesce(i, 0) + 1
coalesce(i, 0)::text
s collate "C"
k::numeric * 100 * n
k::numeric * b
(b * 1000::float8)::numeric * 1.19 * 1.05
round((f / 3)::numeric * 100, 1)
(f / 3)::numeric * (f / 7)::numeric -- refused
(f / 30000000)::numeric -- refused
round(k::numeric / 3, 2)
round(b / 1e9, 2)
b * 1e9
f * 1e-3
n * n * n * n
round(i::numeric / nullif(id, 0) * 100, 1)
ceil(i / 2.0)::int
b / power(1024, 2)
b / 1024 ^ 2
round(date_part('epoch', ts))
abs(i) / 2
(i + 1) / 2 * 2
case when o then i else n end / 2
coalesce(null, i) / 2
lag(i) over (order by id) / 2
a[1] / 2
array_length(a, 1) / 2
json_array_length('[1,2,3]') / 2
k::float / 2
length(s)::numeric / 3
ts + i * interval '1 hour'
ts - interval '1' month
d between '2021-01-01' and '2023-01-31'
tz >= '2021-01-03T00:00:00Z'
tz < '2021-01-03 01:00:00 UTC'
(d::text || ' 10:00')::timestamp
to_char(tz, 'YYYY-MM-DD"T"HH24:MI:SS"Z"')
to_char(d, 'yyyymmdd')
to_timestamp(b / 1000)
ts at time zone 'UTC' at time zone 'Europe/Berlin'
'0044-03-15 BC'::date
d || ' ' || ts
upper(s) like '%FILE'
lower(s) in ('bonn', '1.5')
s = '{x}'
k = '2.50'
coalesce(j::json, '{}')
coalesce(a, '{}')
coalesce(j::jsonb -> 'b', '[]'::jsonb)
case when o then '{a}' else w end
'a' = any(w)
s <> all(array['Bonn'])
s = any(string_to_array('Bonn,x', ','))
w || 'x'::text
s ~ '^\d{4}-\d{2}'
s ~* '\.(jpg|jpeg|png)$'
regexp_replace(s, '[^a-zA-Z0-9]+', '-', 'g')
regexp_replace(s, '[\W_]', '', 'g')
substring(s from 1 for length(s) / 2)
substr(s, '2')
i::text || '%'
null::numeric
null::jsonb
null::char(2)
s::name
'r'::"char" -- refused
substring(s, $1, $2) -- with ["2", "2"] -- refused
round(n, $1) -- with [1]
ts - $1::interval -- with ["1 day"]
$1::text is null or s = $1 -- with ["1.5"]
n between $1 and $2 -- with ["0.001", "2.499"]
select count(*) filter (where o)::float / count(*) from t
select sum(n)::int, avg(i)::numeric(5, 2), avg(i)::numeric from t
select s from t where s is not null order by lower(s) desc, length(s)
select id, i::text from t where i > 0 order by t.i
select id, rank() over (order by b), b::text from t order by id
select * from (select *, b::text from t) x order by id limit 0
select max(b), b::text from t group by b order by max(b)

-- Queries in the style of analysts, BI tools and ORMs
select count(*), count(i), count(distinct o), sum(i), avg(i), min(d), max(ts) from t
select o, round(100.0 * count(*) / sum(count(*)) over (), 1) as pct from t group by o order by o
select o, 100 * count(*) / sum(count(*)) over () / 3 as pct from t group by o order by 1
select sum(case when o then 1 else 0 end) / count(*) as rate from t
select sum(case when o then 1 else 0 end)::float / nullif(count(*), 0) as rate from t
select count(*) filter (where i > 0) * 100 / count(i) from t
select sum(b) / count(*), sum(b) / 1024 / 1024 as mb from t
select round(avg(n), 2), round(avg(i)), round(stddev(n), 3), avg(n)::numeric(10, 1) from t
select date_trunc('week', d)::date as week, count(*) from t group by 1 order by 1 desc
select date_trunc('quarter', tz) as q, sum(n) from t group by date_trunc('quarter', tz) order by q
select to_char(ts, 'YYYY-MM') as month, count(*) from t group by to_char(ts, 'YYYY-MM') order by 1
select to_char(ts, 'YYYY-MM') as month, count(*) from t group by month order by month
select to_char(d, 'YYYY'), count(*) from t group by rollup(to_char(d, 'YYYY')) order by 1, 2
select extract(dow from d) as dow, extract(isodow from d), extract(week from d), extract(doy from d) from t order by id
select floor(extract(epoch from tz) / 300) * 300 as "time", avg(f) from t group by 1 order by 1
select cast(trunc(extract(year from "t"."d")) as integer) as "yr:d:ok", sum("t"."n") as "sum:n:ok" from "t" group by 1 order by 1
select (cast(date_trunc('week', cast((ts + interval '1 day') as timestamp)) as date) + interval '-1 day') as ts from t order by 1
select (date_trunc('day', cast(d as date)) + (-extract(dow from d) * interval '1 day')) as w from t order by id
select floor((n - -10.0) / 12.5) * 12.5 + -10.0 as n, count(*) from t group by floor((n - -10.0) / 12.5) * 12.5 + -10.0 order by 1
select distinct on (o) o, id, ts from t order by o, ts desc
select id, rank() over (order by n desc), dense_rank() over (order by o), ntile(2) over (order by id) from t order by id
select id, (n - lag(n) over w) / nullif(lag(n) over w, 0) as growth from t window w as (order by id) order by id
select id, avg(i) over (order by id rows between 2 preceding and current row) from t order by id
select id, sum(n) over (order by d range between interval '2 years' preceding and current row) from t order by id
select id, ts - lag(ts) over (order by ts) as gap from t order by id
select avg(ts - timestamp '2020-01-01'), sum(ts - timestamp '2020-01-01'), max(ts) - min(ts) from t -- refused
select percentile_cont(0.95) within group (order by b), percentile_disc(0.5) within group (order by i) from t
select percentile_cont(array[0.25, 0.75]) within group (order by i) from t
select percentile_disc(0.25) within group (order by i desc) from t
select string_agg(s, ', ' order by s desc), array_agg(distinct o), bool_or(o) from t
with m as (select o, sum(i) as total, count(*) as c from t group by o) select o, total / c, total / 2.0 from m order by o
with m as (select sum(b) as total from t) select b * 100 / total from t, m order by id
with m as (select extract(year from d) as y from t) select y / 10 * 10 from m order by 1
with m as (select 1 as v union all select extract(year from d) from t) select v / 2 from m order by 1
with m as (select 'all' as g, count(*) as v from t union all select 'b', sum(b) from t) select g, v / 2 from m order by 1
with m as (select sum(i) v from t group by o) select sum(v) / 3, max(v) / 3 from m
with recursive c(x) as (select 100 union all select x / 3 from c where x > 1) select * from c
select g::date, count(t.id) from generate_series('2024-02-27'::date, '2024-03-01'::date, '1 day') g left join t on t.d = g::date group by 1 order by 1
select * from generate_series(timestamp '2024-01-31', timestamp '2024-05-01', interval '1 month')
select * from generate_series(1, 3) as g
select * from unnest(array['a', 'b']) as tag
select id, tag, pos from t, unnest(w) with ordinality as u(tag, pos) order by 1, 3
select tag, count(*) from t, unnest(w) tag group by tag order by tag
select id, unnest(a) / 2 from t order by 1, 2
select t.id, x.m from t left join lateral (select max(u.i) / 2 as m from t u where u.id < t.id) x on true order by 1
select * from (select id, i from t) x join (select id, i from t) y using (id) order by id
select * from (select s, id from t) x join (select k, id from t) y using (id) order by id
select x.id, y.id from t x full join t y on x.i = y.id order by 1, 2
select id from t where i not in (select i from t where id > 3)
select exists (select 1 from t where s = 'Bonn'), (select max(i) from t)
select (1) as "a" from t where upper(s::text) like upper($1) limit 1 -- with ["%bo%"]
select id from t where (tz at time zone 'Europe/Berlin')::date = $1 -- with ["2024-07-02"]
select id from t where d >= $1 order by id -- with ["2024-02-29T10:00:00.000+01:00"]
select id from t where d between '2021-01-03 10:00:00' and '2024-02-29 23:59:59' order by id
select id from t where ts between $1 and $2 order by id limit $3 offset $4 -- with ["2021-01-01", "2024-02-29", 5, 0]
select id from t where s like '%' || $1 || '%' escape '/' order by id -- with ["/_"]
select id from t where ($1::text is null or s = $1) and o = $2 order by id -- with ["Bonn", "t"]
select id from t where id in ($1, $2) order by id desc fetch first 1 rows only -- with [1, 2]
select count(*) as count_1 from (select t.id as t_id from t where t.o is not true) as anon_1
select t.i / cast($1 as numeric) as anon_1 from t order by id -- with [2]
select coalesce(json_agg(x), '[]') from (select id, s, n, ts from t order by id) x
select row_to_json(x) from (select id, f, o, d, a from t order by id) x
select coalesce(sum(n), 0), coalesce(max(s), 'none'), coalesce(avg(i), 0) from t where id > 9
select i::text from t order by i
select abs(i) as i from t order by i + 0, id
select -id as id from t order by id * 2
select id % 2 as id, count(*) from t group by id order by 1
select k::numeric from t order by k::numeric desc
select ts::date, count(*) from t group by ts::date order by ts::date
select i::text from t order by abs(i), id
select o::int, count(*) from t group by o having count(*) > 1 order by o
select ts::date, ts::time from t where ts > '2000-01-01' order by id
select max(i), min(i), max(b) from t group by o order by max(b)
select o, s, grouping(o, s), count(*) from t group by cube(o, s) order by 3, 1, 2
select s from t union select k from t except select '' order by 1 desc
select i from t union all select n from t order by 1
select d from t union all select ts from t order by 1
select corr(i, f), var_pop(i), covar_samp(i, f), regr_r2(i, f) from t
select id, percent_rank() over (order by i), cume_dist() over (order by i) from t order by id
select (row_number() over (order by id) - 1) / 2 as page from t order by id
select id, d - (row_number() over (order by d))::int from t order by id
select round(100.0 * sum(i) / 3, 1) || '%' from t
select avg(r), max(r), sum(f), avg(f) from t
select sum(o::int) / 2, sum(length(s)) / 4, sum(coalesce(i, 0)) / 3, sum(abs(i)) / 3 from t
select sum(coalesce(length(s), 0)) / 4, sum(abs(d - date '2020-01-01')) / 7 from t
select sum(case when o then d - date '2020-01-01' else 0 end) / 7 from t
select sum(1) / 2, sum(array_length(a, 1)) / 4 from t
select ID, T.S, Count(*) As Cnt from T group by 1, 2 order by 1
age(date '2025-03-01', d)
age(timestamp '2025-03-31 01:00', ts)
extract(year from age(date '2025-01-01', d))
date_part('day', timestamp '2025-01-01' - ts)
extract(epoch from timestamp '2025-01-01' - ts) / 3600
extract(epoch from age(date '2025-01-01', d))
extract(epoch from ts)::bigint
extract(epoch from d)::text
(date '2025-01-01' - d) / 7
(date '2025-01-01' - d) / 365.25
tz - timestamptz '2020-01-01 12:00+00'
ts - d
date_trunc('month', d) + interval '1 month - 1 day'
d + i * interval '1 week'
ts + (i || ' days')::interval
f * interval '1 hour'
(ts - timestamp '2020-01-01') / 7
interval '1.5 months', interval '90 minutes', interval '36 hours'
extract(year from d) || '-Q' || extract(quarter from d)
lpad(extract(month from d)::text, 2, '0')
date_trunc('hour', ts) + date_part('minute', ts)::int / 15 * interval '15 min'
to_timestamp(b / 1000)
ts at time zone 'UTC' at time zone 'America/New_York'
date(tz), ts::time, make_date(2024, id, 1)
to_char(tz, 'Dy, FMDD FMMonth YYYY HH12:MI am')
date_bin('15 minutes', ts, timestamp '2001-01-01')
to_char(n, 'FM999,990.00') -- refused
greatest(i, n), least(d, date '2022-01-01'), nullif(s, '')
coalesce(n, 0)::text
'$' || n * 1.19
concat(round(f::numeric, 1), ' kg')
case when n > 100 then 'high' when n > 0 then 'low' end
case i / 2 when 3 then 'three' when 1 then 'one' else 'other' end
round(b / 1024.0 / 1024, 2), ceil(b / 1000.0), round(b, -2)
n::int, f::int, (n * 100)::bigint, (i / 2.0)::int
round(i * 1.0 / 2), round(i::float / 2), round(i::numeric / 2)
mod(i, 3), n % 2, i & 3, power(i, 2), -i ^ 2
log(abs(b)), ln(abs(b)), sqrt(abs(i)), log(2, abs(b))
round(date_part('day', d) / 2)
r * 100, r::numeric, r::float8, coalesce(r, 0.5)
left(s, -1), right(s, 2), position('n' in s), char_length(s)
trim(both ' B' from s), trim(leading '0' from k), translate(s, 'no', 'N')
split_part(s, '_', 2), replace(lower(s), ' ', '-'), md5(s)
regexp_replace(k, '[^0-9]', '', 'g'), substring(k from '\d+'), k ~ '^\d+$'
s ~* 'BO', s !~ 'o', s not ilike 'b%'
case when k ~ '^[0-9]+$' then k::int end
concat_ws('|', id, o, n, f, d, tz), s || null
(string_to_array(s, '_'))[2], (regexp_split_to_array(s, '\s+'))[1]
overlay(s placing '**' from 2 for 2)
s ilike any (array['b%', 'my%']) -- refused
cardinality(a)
a[1:2], array_position(a, 2), 2 = any(a), array_append(a, 9)
coalesce(w, '{}'), a = '{}'
(j::jsonb ->> 'a')::numeric * 2
j::jsonb -> 'b' ->> 0, j::json ->> 'c' is null
j::jsonb -> 'c', j::jsonb -> 'c' is null
j::jsonb::text
jsonb_build_object('name', s, 'id', id)::text
json_build_object('price', n) ->> 'price'
o = 'yes', o::text, not o, o is distinct from true
i between 0 and 5, i is null, true, null, 'x', current_date > d
id * 1000000000
md5(row(id, s)::text)
select md5(x::text) from (select id, s from t order by id) x
select count(distinct (o, i)), count(t.*) from t
select x.id, y is null from t x left join t y on x.i = y.id order by 1
select count(y) from t x left join t y on x.i = y.id

-- Stars, the text of JSON, and operands that a rule needs twice
select * from (select * from t x join t y on x.id = y.i) z
select * from (select s, id from t) x full join (select k, i as id from t) y using (id) order by 1, 2
select * from (select s, id from t) x right join (select k, i as id from t) y using (id) order by 1
with x as (select s, id from t), y as (select * from x natural join (select i, id from t) z) select * from y order by 1
select * from (select s, id from t) x join t using (id) join t u on u.id = t.i
select * from (select s, id from t) x join (select i, id from t) y using (id) union all select 0, 'a', 1 order by 1
select * from (select count(*), count(i) from t) x
select * from (select id, i as id from t) x order by id
select id_1 / 2 from (select 1 id) x, (select 2 id, 2.5 id_1) y
with x as (select i from t) select (with x as (select i * 1.0 i from x) select max(i) / 2 from x), i / 2 from x order by i
select y from t x left join t y on x.i = y.id order by x.id
select id from t where d = $1 -- with ["2024-02-29T00:30:00.000+01:00"]
select id from t where d = $1 -- with ["2024-02-29T23:30:00.000-05:00"]
select json_agg(x)::text, jsonb_agg(x)::text, json_agg(n)::text from (select id, n, f, a, s from t order by id) x
select json_object_agg(id, n)::text, jsonb_object_agg(12 - id, s)::text from t
select json_agg(i), json_object_agg(id, i) from t where false
select json_build_object('o', o, 'all', json_agg(json_build_object('id', id) order by id))::text from t group by o order by o
select json_build_object('o', o)::text, count(*) from t group by json_build_object('o', o)::text order by 1
json_build_array(n, f, s, null, a)::text, json_build_array()::text, json_build_object()::text
jsonb_build_object('k' || id, 1, 'z', n)::text, json_build_object($1::text, $2::int)::text -- with ["a", "1"]
json_build_object(s, 1)
'{"s": "x\\", "a": {"b": [-1.10, 0.12345678901234567890]}, "z": "1.50, 2"}'::json -> 'a' -> 'b' ->> (id - 1)
'{"a": 1.50, "z": "é \" 1.50, 2"}'::jsonb ->> 'z', '{"a": [1.50]}'::jsonb #>> '{a,0}', '{"a": [1.50, -2]}'::jsonb ->> 'a'
select e ->> 'p' from json_array_elements('[{"p": 9.90}, {"p": 1e2}, {"p": null}]') e
select j::json ->> 'a', count(*) from t group by j::json ->> 'a' order by 1
select (select j::jsonb from t where id = 1) -> 'b' ->> 1, max(j)::jsonb ->> 'a' from t
extract(epoch from ts)::text, floor(n / 4) * 4 || ' and more', case when o then n else 0 end::text
f * 1e308::float8 + 1
'inf'::float8 * f, f * (d - date '2020-01-01')
select f * 2, sum(f) / 2 from t group by 1 order by 1
select distinct f * 2 from t order by f * 2
select sum(f) / count(*), sum(sum(r)) over () from t
select unnest(array[1.5, 2]::float8[]) * 2
select mode() within group (order by i desc) from t
select array_agg(array[id, i]) from t -- refused
select regexp_matches(initcap(initcap(s)), '(.)(.)', 'g') from t where id = 1
(initcap(reverse(s)), id) in (('Nnob', 1), ('', '3'))

-- Queries of analysts
select o, count(*), round(avg(n), 1), min(d), max(ts) from t group by o order by o
select count(*) filter (where n > 0) * 100 / count(*) as pct from t
select round(100.0 * count(s) / count(*), 1) || '%' from t
select sum(n * i) / nullif(sum(i), 0) from t
select avg(b)::bigint, avg(i)::int, avg(f)::numeric(10, 3) from t
select round(stddev(n), 3), round(variance(i), 3) from t
select max(d) - min(d), max(ts) - min(ts) from t
select avg(ts - d) from t
select avg(d - date '2000-01-01') from t
select (max(ts) - min(ts)) / count(*) from t
select percentile_cont(array[0.25, 0.75]) within group (order by i) from t
select percentile_disc(0.9) within group (order by n desc) from t
select percentile_cont(0.5) within group (order by ts - d) from t -- refused
select count(distinct (o, i > 0)) from t
select count(distinct date_trunc('year', d)) from t
select coalesce(o::text, 'all'), sum(n) from t group by rollup (o) order by 1, 2
select o, i > 0, grouping(o, i > 0), count(*) from t group by cube (o, i > 0) order by 3, 1, 2
select date_trunc('quarter', d)::date q, sum(f) from t group by q order by q
select to_char(d, 'YYYY-"Q"Q'), count(*) from t group by 1 order by 1
select extract(isodow from d) dow, avg(f) from t group by 1 order by 1
select floor(f / 10) * 10 bucket, count(*) from t group by 1 order by 1
select i / 5 * 5 || '-' || i / 5 * 5 + 4, count(*) from t group by 1 order by 1
select o from t group by o having sum(f) / count(*) > 2 order by 1
select string_agg(id::text || ':' || n, ', ' order by n desc) from t
select string_agg(distinct upper(left(s, 1)), '') from t
select (array_agg(s order by ts desc nulls last))[1] from t
select bool_or(n < 0), bool_and(d < current_date), sum(o::int) from t
select avg(case when o then 1 else 0 end), avg(o::int) * 100 from t
select sum(n), coalesce(sum(i), 0), array_agg(i), count(*) from t where false
select exp(avg(ln(f))) from t where f > 0
select covar_samp(f, i), regr_r2(f, i), regr_count(f, i) from t
select stddev(f), var_pop(f), corr(f, i) from t where id = 1
select sum(b) / 1024 / 1024, pg_size_pretty(sum(b)) from t
select round(sum(b) / 1024.0 ^ 3, 2) from t
select min(s), max(k), max(length(s)), min(a) from t
select distinct on (o) o, id, n from t order by o, n desc
select id from t order by n desc nulls last fetch first 2 rows only
select id from t order by o, abs(i) desc, id offset 1 limit all
select id from t where i not in (select i from t where id > 3)
select id from t where n > (select avg(n) from t)
select id from t where n >= all (select n from t where n is not null)
select id from t x where not exists (select 1 from t y where y.d > x.d) order by 1
select x.id, y.id from t x full join t y on x.i = y.id order by 1, 2
select x.id, l.n from t x left join lateral (select n from t where d < x.d order by d desc limit 1) l on true order by 1
select i from t except select id from t order by 1
select o from t intersect all select i > 0 from t order by 1
select 'sum' label, sum(n) from t union all select 'count', count(*) from t order by 1
select g::date, count(id) from generate_series(date '2021-01-01', date '2021-01-04', interval '1 day') g left join t on d = g::date group by 1 order by 1
select generate_series(timestamp '2024-01-31', timestamp '2024-05-01', '1 month')
select g from generate_series(date '2024-01-01', date '2024-01-15', interval '1 week') g
select v, count(*) from t, unnest(a) v group by v order by v
select id, v, p from t, unnest(w) with ordinality u(v, p) order by 1, 3
with recursive c(y, v) as (select 1, 100.0 union all select y + 1, v * 1.05 from c where y < 4) select y, round(v, 2) from c -- refused
with recursive c(y, v) as (select 1, 1000::numeric union all select y + 1, v / 3 from c where y < 3) select y, round(v, 2) from c -- refused
with m as (select avg(f) mu, stddev(f) sd from t) select round(((f - mu) / sd)::numeric, 2) from t, m order by id
with x as (select *, row_number() over (partition by o order by d) rn from t) select id, d - rn::int from x order by 1
round(100 * n / sum(n) over (), 2)
n - lag(n) over (order by id), lead(n, 2, 0) over (order by id)
lag(i, 1, 0.5) over (order by id)
round((n / nullif(lag(n) over (order by id), 0) - 1) * 100, 1)
avg(f) over (order by id rows between 2 preceding and current row)
sum(n) over (order by d range between interval '2 years' preceding and current row)
rank() over (order by o desc), dense_rank() over (order by o), ntile(3) over (order by id)
percent_rank() over (order by n), cume_dist() over (order by n)
last_value(s) over (order by id), nth_value(s, 2) over (order by id)
ts - lag(ts) over (order by ts) > interval '30 minutes'
(row_number() over (order by id) - 1) / 2
sum(i) over (order by id) / count(*) over ()
age(date '2025-03-01', d)
extract(year from age(timestamp '2025-01-01', ts)) * 12 + extract(month from age(timestamp '2025-01-01', ts))
extract(epoch from tz - ts) / 3600
extract(day from timestamp '2025-01-01' - ts)
extract(epoch from age(date '2025-01-01', d))
(date_trunc('month', d) + interval '1 month - 1 day')::date
d - extract(dow from d)::int
d + i * interval '1 week', ts + f * interval '1 hour'
d + (i || ' days')::interval
(ts - d) * 2, (ts - d) / 7
date_trunc('hour', ts) + floor(extract(minute from ts) / 15) * interval '15 min'
date_bin('15 minutes', ts, timestamp '2000-01-01')
to_timestamp(floor(extract(epoch from ts) / 300) * 300)
to_timestamp(b / 1000)::date
make_date(extract(year from d)::int, 1, 1)
ts::time between '09:00' and '17:00', d + time '08:30'
ts::time - time '06:00'
date(tz at time zone 'Asia/Tokyo')
to_char(ts, 'FMDay, FMDD FMMonth'), to_char(ts, 'HH12:MI am')
to_char(d, 'IYYY-IW'), to_char(d, 'YYYYMMDD')::int
ts between '2021-01-01' and '2023-01-31'
(date '2025-01-01' - d) / 365, (date '2025-01-01' - d) / 365.25
greatest(d, '2022-01-01'), least(ts, d), coalesce(d, '9999-12-31')
date_trunc('day', tz - ts), date_trunc('minute', ts - d)
justify_hours(interval '50 hours') -- refused
interval '1.5 months', interval '90 minutes' / 4, interval '1 day' * 0.3
extract(week from d), extract(doy from d), extract(decade from d)
round(n * 1.19, 2), n * 0.075, n - n * 15 / 100
round(n, -2), round(b, -3), trunc(n, 1)
ceil(i / 3.0), ceil(b / 4096.0)::bigint
round(n / 0.05) * 0.05
round(f::numeric / 3, 4), (f * 100)::int
cast(i as decimal) / 4, cast(i as real) / 3
log(abs(b)), log(2, id), sqrt(id), cbrt(i)
round(power(1.05, id), 4), id ^ 2
greatest(n, 0), least(f, i), coalesce(n, f, 0)
n::int, (n * 100)::bigint % 100
r * 100, r + f, round(r::numeric, 2)
abs(n - f) < 0.01, n = f
degrees(atan2(f, id)), sin(radians(f))
width_bucket(n, 0, 1000, 4)
case when n < 0 then 'loss' when n < 100 then 'small' else 'large' end
case o when true then n else i / 2 end
nullif(k, '0')::numeric * 2
case when k ~ '^\d+$' then k::int end
k::float / 3, k::numeric(6, 1)
i between symmetric 5 and -5 -- refused
o is not true, i is distinct from 0, o is unknown
coalesce(nullif(trim(s), ''), 'none')
split_part(s, '_', -1), split_part(k, '.', 2)
left(s, -1), right(s, -2), right('000' || id, 3)
lpad(id::text, 4, '0'), rpad(s, 3, '.')
substring(s from position('_' in s) + 1)
substring(s, 1, strpos(s, 'n')), substr(s, length(s) - 1)
upper(left(s, 1)) || lower(substr(s, 2))
length(s) - length(replace(s, 'n', ''))
translate(k, '.-', ','), trim(leading '-0' from k)
overlay(s placing '**' from 2 for 2)
concat_ws('|', id, n, o, d, f), concat(s, ' ', ts)
md5(concat(id, s)), ascii(s), repeat('*', i)
s ilike '%ÄR%', s not like '%\%%', starts_with(s, 'my')
regexp_replace(lower(trim(s)), '[^a-z0-9]+', '-', 'g')
regexp_replace(s, '^\s+|\s+$', '', 'g')
substring('https://www.example.org/a?b=' || id from '://(?:www\.)?([^/]+)')
substring('<a><b>' || s from '<(.*?)>.*')
regexp_replace(s, '(.*?)_(.*)', '\2 \1')
regexp_match(k, '(-)?(\d+)(?:\.(\d+))?')
array_length(string_to_array(s, ' '), 1), cardinality(regexp_split_to_array(s, '\s+'))
array_to_string(w, ';', '?'), a[array_length(a, 1)]
a && array[2, 5], a @> array[1], 2 = any(a), 2 <> all(a)
array_position(a, 2), a || id, a[2:]
array_remove(a, null)
array(select v * 2 from unnest(a) v order by 1)
(j::jsonb ->> 'a')::numeric + 1
j::jsonb -> 'b' -> -1, j::json #>> '{b,1}'
jsonb_typeof(j::jsonb -> 'c'), j::jsonb ->> 'c' is null
select key, value from t, json_each(j::json) where id = 1 -- refused
select json_agg(x order by id) from (select id, n, d from t) x
select jsonb_object_agg(id, n) from t
select json_build_object('mean', round(avg(n), 2), 'rows', count(*)) from t
select id from t where d >= $1 and n < $2 order by 1 limit $3 -- with ["2020-01-01", 100.5, 2]
select sum(n) * $1, sum(i) / $2 from t -- with [1.1, 4]

-- Overflow, long quotients, the text of JSON and the extent of matches
abs(f * 1e308::float8)
1 / (nullif(f, 0) * 1e308::float8)
f * 1e308::float8 - f * 1e308::float8
select id from t where f * 1e308::float8 > 0
select o, max(f * 1e308::float8) from t group by o
select * from (select f * 1e308::float8 from t group by 1) x
select sum(f + 1e308::float8) from t
avg(f + 1e308::float8) over ()
select sum(f + 'inf'), sum(distinct f), avg(f) filter (where f * 2 > 0) from t
select t.f * 2 + 1, sum(f * 2 + 1) from t group by f * 2 having f * 2 - 1 > 0 order by f * 2 * 3
select f * 2 + 1 x, (f * 2 + 1) / 3, sum(sum(f)) over (order by f * 2 + 1) from t group by x order by 1
select round(f * 2) * 3, round(f * 2) * 3 + 1 from t group by 1 order by 1
select distinct on (f * 2) f * 2 + 1 from t order by f * 2
select array_agg(distinct f * 2), percentile_cont(1::float8 / 2) within group (order by f * 2) from t
select x.id, y.id from t x full join t y on x.f * 2 = y.f + 2.5 order by 1, 2
f / (select sum(f * x.f) + 1 from t x where x.id <= t.id) * 100
select o, round(sum(f) / sum(sum(f)) over () * 100), floor(sum(n) / 3) from t group by o order by sum(f)
round(n / 3, 16)
(b / 7.0)::numeric(30, 10)
floor(b * 1000000000 / 7.0)
round(b / 7.0, 4), (extract(epoch from ts) * 1000000)::bigint
with recursive c(v) as (select 1::numeric(9, 2) union all select (v * 1.5)::numeric(9, 2) from c where v < 4) select v from c
lead(d, 1, ts) over (order by id), lag(n, 1, 0.125) over (order by id), lag(s, 1, '') over (order by id)
('{"bb":1.50,"é":[{"zz":"a\",","y":"0123456789x"}],"c":' || id || ',"":{}}')::jsonb::text
('{"k":{"aa":1,"b":' || i || '}}')::jsonb ->> 'k', ('[{"aa":1,"b":' || i || '}]')::jsonb #>> '{0}'
jsonb_extract_path_text(j::jsonb, 'b'), jsonb_extract_path(j::jsonb, 'b')::text, to_jsonb(j::json)::text
select e::text, e ->> 'aa' from t, jsonb_array_elements(('[{"aa":[1,2],"b":' || id || '}]')::jsonb) e order by 1
select jsonb_array_elements_text('[{"aa":1,"b":2}, "x", 1.50, null]')
select e, n from jsonb_array_elements('[1, [2,3]]') with ordinality x(e, n) where n > 1
select j::jsonb -> 'b', count(*) from t group by 1 order by 2
j::json ->> 'b', (j::json -> 'b')::text, j::json #>> '{b}', json_extract_path_text(j::json, 'b')
'{"a": "[\"x\"]", "b": {"c": [1,2]}}'::json ->> 'a', '{"b": {"c": [1, 2]}}'::json -> 'b' ->> 'c'
'{"a": [ 1 ]}'::json ->> 'a' -- refused
substring('abcd' from '(?:a|ab)(?:c|bcd)') -- refused
regexp_replace('a-cd', '(a-|a)(c|x.|-cd)', '') -- refused
regexp_replace('x <a> <b>', '\s*<.*?>', '')
regexp_replace('<a>x<b>', '<.*?>', '', 'g'), regexp_match(s, '^(.*?)_(.*)$')
regexp_match('GET https://a.jpeg', '(GET|PUT) (http|https)://(\w+)\.(jpe?g|png)')
select substring('ab' from 'a?(?:ab)?') -- refused
select j::jsonb, j::jsonb ->> 'a', count(*) from t where id=1 group by 1
select j::jsonb->'a' from t where id=1 group by 1 order by j::jsonb->'a' -- refused
select j::jsonb->'a' x from t where id=1 group by x having j::jsonb->'a' is not null
select jsonb_array_elements(j::jsonb) from t where id=3
select jsonb_array_elements(j::jsonb)::text from t where id=3
select jsonb_array_elements('[{"a":[1,2]}]')->>'a', json_array_elements('[{"a":1}]')->>'a', jsonb_array_elements('[{"a":1}]')->'a'
select e::int from jsonb_array_elements('[1,2]') e where e = '1'
select j::json->'b'->>1, j::json->>(select 'a'), (select j::json)->>'b' from t where id=1
select x from (select j::jsonb x from t where id<3) y group by x order by x->>'a'
select distinct j::jsonb x from t where id=1 order by j::jsonb -- refused
select sum((j::json->>'a')::float*2)/sum((j::jsonb->>'a')::float) from t
select (j::json->>'a')::float*2, sum(f) from t group by j::json->>'a' order by 1
select (j::json->>'a')::float*2+1 from t group by (j::json->>'a')::float*2 order by 1
select floor((j::json->>'a')::numeric/2), floor(sum(n)/count(*)) from t group by 1 order by 1
select sum(f) f, avg(f*2) r from t group by o having sum(f)>0 order by sum(f)
select f*2 f from t order by f*2 desc
select sum(f) over w from t window w as (order by id rows 1 preceding) order by id
select f*2, grouping(f*2), sum(f) from t group by rollup(f*2) order by 2,1
select f*2 from t union select sum(f) from t order by 1
select id from t order by id limit 1.5::float8*2
select g from generate_series(1,(1.5::float8*2)::int) g
select lag(id,(1::float8*2)::int) over (order by id), sum(f) over (order by f range 1::float8*2 preceding) from t order by id
select (select sum(t.f*2)) from t
select jsonb_agg(j::jsonb order by id), jsonb_build_object('a',sum(f)) from t
select floor(unnest(a)/2.0), unnest(a)*f from t where id=1
select x.id from t x left join t y on x.f*2 > (select avg(f) from t)*y.f order by 1
select regexp_replace(s,'(?i)b.*?n','x'), regexp_replace(s,'','x'), regexp_replace(s,'(?i)b|o+','x','g'), regexp_replace(s,'','x','n') from t order by id
select count(distinct v::jsonb) from (values ('{"a":1,"b":2}'), ('{"b": 2, "a": 1}')) x(v)
coalesce(j::jsonb -> 'b', '[]')::text

-- Underflow, repeated keys, exponents in JSON and repeated groups
f * 1e-200::float8 * 1e-200::float8
1 + f / 1e200::float8 / 1e200::float8
(f - f) * 2, f / 'inf'::float8, f * 0 + 1, f * 1e-310::float8 > 0
r * 1e-30::real * 1e-30::real
exp(-1000 - f)
power(f / 1000, 1000)
power(f, 2), exp('-inf'::float8)
(f * 1e-60::float8)::real
(k || 'e-999')::float8
(k || 'e999')::float8
'1e-999'::float8
1e-999::float8
k::real, f::real, (k || 'e2')::double precision, '0e5'::float8, array[k]::float8[]
select sum(f + (select 1e308::float8)) from t
select sum((select 1e308::float8)) from t
select o, sum(f / (select sum(f) from t)), avg((select max(f) from t u where u.id < t.id)) from t group by o order by o
('{"a":1,"a":' || id || '}')::jsonb -- refused
('{"a":1,"\u0061":' || id || '}')::json ->> 'a' -- refused
('[{"b":{"a":1,"a":' || id || '}}]')::jsonb #>> '{0,b,a}' -- refused
('[1e3,-1.50E+1,1e-05,0.012e2,12.5e-1,0e0,"1e3",' || id || ']')::jsonb::text
('{"a":' || id || 'e-7}')::jsonb ->> 'a', ('{"a":' || id || 'e2}')::json ->> 'a'
select j::jsonb -> 'b', j::jsonb -> 'b' ->> 1 from t where id = 1 group by 1
select j::jsonb ->> 'a', (j::jsonb ->> 'a')::float8 from t group by 1 order by 1
select substring('ababc' from '(?:a|ab|bc)+') -- refused
select substring('aaab' from 'a*(?:aab)?') -- refused
select substring('aaabaab' from 'a*(?:aab)*') -- refused
select substring(repeat('ab', 12) from '(?:ab)+') -- refused
select regexp_replace('ab', p, '') from (values ('a?(ab)?')) v(p) -- refused
select regexp_replace('a_b', p, '') from (values ('.*?_.*')) v(p) -- refused
regexp_replace(s, '(n|_|\s)+', '-', 'g'), regexp_replace(s, '(?:n|le)+$', '')
select regexp_substr('to a.b@c.d.org.', '\w+(\.\w+)*@(\w+\.)+\w+'), regexp_substr('1,234.5 m', '\d+(,\d{3})*(\.\d+)?')
select regexp_substr('at 10.0.12.255:80', '(\d{1,3}\.){3}\d{1,3}')
regexp_replace(s, $1, '') -- with ["(o.)+n?"]
regexp_replace(s, '(a|b', '')
regexp_replace(s, 'a)|b', '')
select regexp_match('1.5x', '^(\d+|\d+\.\d+)(.*)$') -- refused
select regexp_replace('1.5x', '(?:\d+|\d+\.\d+)(.*)', '\1') -- refused
select substring('aabc' from '(a*(?:ab)?).*') -- refused
select regexp_match('1.5x', '^(\d+\.\d+|\d+)(.*)$')
select regexp_match('15x', '^(\d+|\d+\.\d+)(.*)$')
select regexp_replace('1.5x', '(\d+|\d+\.\d+)(.*)', '-')

-- Windows over JSON, the order of jsonb, empty matches and unions of integers
select id, row_number() over (partition by j::jsonb ->> 'a' order by id) from t order by id
select id, row_number() over (order by j::json ->> 'a', j::jsonb #>> '{b,1}', id) from t order by id
select v from (values ('10'::jsonb), ('9'), ('100')) x(v) order by v -- refused
select x from (values ('{"n": 10}'), ('{"n": 9}')) v(x) where x::jsonb -> 'n' > '9' -- refused
select v -> 'n' n from (select ('{"n":' || i * i * i || '}')::jsonb v from t) x order by 1 -- refused
to_jsonb(i) between '1' and '10' -- refused
to_jsonb(n) = '2.5', to_jsonb(i) = '7.0'
case when o then j::jsonb end = '{"b":[1,"x"],"a":1,"c":null}'
select count(distinct v) from (values ('{"a":1,"b":2}'::jsonb), ('{"b":2, "a":1}')) x(v)
select 1 from (values ('{"a":1,"b":2}'::jsonb)) x(v) where v = '{"b":2,"a":1}'
select v / 2 from (select count(*) v from t union all select sum(i) from t) x order by 1
to_timestamp('2024-01-01 12:30', 'YYYY-MM-DD HH:MI')
to_timestamp(b / 1000), to_timestamp(b / 1000.0), timestamp 'epoch' + b * interval '1 millisecond'
i * interval '1 hour' * 10, interval '1 day' / nullif(i, 0), b * interval '1 second'
1700000000123 * interval '1 millisecond' + timestamp 'epoch', i * interval '1 month 1 day'
regexp_replace('abc', 'x*', '-', 'g'), regexp_replace('abc', 'b*', '-', 'g'), regexp_replace('a b', '\s*', '_', 'g') -- refused
regexp_replace(s, '.*', 'x', 'g'), regexp_count(s, 'n*') -- refused
regexp_split_to_array('a1b22', '\d*'), regexp_split_to_array(',a,', ',') -- refused
regexp_substr('1.5x', '(\d+|\d+\.\d+)(.*)')
regexp_replace(s, '\s*', '', 'g'), regexp_replace(s, '^(.*)$', '<\1>', 'g'), regexp_replace(s, '^', '>', 'g'), regexp_split_to_array(s, '')
regexp_replace(s, $1, $2, 'g'), regexp_replace(s, k, '-', 'g') -- with ["n+", "-"]

-- Quotients at a tie
n / 100 * 100 = n
29 / 100.0 * 100 >= 29, floor(29 / 100.0 * 100), 29 / 100.0 * 100 between 1 and 29, 29 / 100.0 * 100 in (1, 29)
round((1.0005 / 1 - 1) * 100, 1)
round(i / 3.0 * 3, 2), i / 3.0 * 3 > 1, (i / 3.0 * 3)::int
extract(epoch from coalesce(d, 'infinity')) -- refused
ceil(i / 3.0 * 3 * f), floor((i / 3.0 * 3)::float8), i / 3.0 * 3 > 2::float8
round(n / 3, id), round(1.005 / 1 * 1, least(id, 2))
avg(n / 4 * 100) over (order by id), sum(n / 3) over (order by id) / sum(n / 3) over () * 100 <= 100
select sum(n * (1 - i / 100.0)), round(avg(extract(epoch from tz - ts) / 3600), 2), sum(b / 1024.0 / 1024), sum(power(n, 2)) from t
select o, sum(n / 4) / sum(sum(n / 4)) over (), avg(sum(n) / count(*)) over (order by o) from t group by o order by o
select round((avg(a) / avg(b) - 1) * 100, 2), round(100 - (100.0 / 3 + 200.0 / 3), 2) from (values (1, 1), (2, 2), (4, 4)) y(a, b)
select x.id, y.id from t x join t y on x.n / 7 * 100 <= y.n / 7 * 100 order by 1, 2
select distinct n / 4 * 100 from t order by n / 4 * 100
i / 3.0 - i / 3.0
power(1.1, 2) = 1.21, floor(log(10, 1000.0)), round(power(1.05, 2), 3)
(n / 0.5) % 2, mod(floor(n / 4), 2), extract(epoch from ts) % 60
(n / 4) % 0.1
round(n / 4, $1) -- with [2]
round(n * 1000 / 4, -2)
n / 4 * 100 > $1 -- with [62.5]
n / 4 * 100 >= '62.5'
extract(epoch from ts) - extract(epoch from ts - interval '0.123456 s') = 0.123456
extract(epoch from d)::text, extract(epoch from ts - d)::text, floor(extract(epoch from tz) * 1000)
rank() over (partition by n / 2 * 3 > 1 order by n / 4 * 100, power(n, 2))
floor(n / 4) * 2.5 || ''
select sum(v / 10) = 100, round(sum(v / 200), 0), avg(v / 10) = 0.1 from (select 1.0 v from generate_series(1, 1000)) x
select n / 4 * 100 p, count(*), sum(n / 4) filter (where o), sum(distinct n / 4) from t group by n / 4 * 100 having n / 4 * 100 >= 0 order by 1
with x as (select id, i / 3.0 * 100 p from t) select id from x where p = (select max(p) from x)
select x.id, y.id from t x left join t y on x.n / 4 * 4 = y.n order by 1
sum(n / (select sum(n / 2) from t)) over (order by id), avg(n / 4) over (order by id rows 1 preceding)

-- Skipped groups, and JSON that PostgreSQL does not convert
regexp_match('ab', '^(?:(a)|b){2}$') -- refused
regexp_match('aba', '^(a(b)?)+$') -- refused
regexp_match('ab', '^(?:(a)|b)?(b)$'), regexp_match('a1a2', '^(?:a(\d))+$'), regexp_match('ab', '^(a|b)+$')
('[-0, -0.0, -0.5, "-0]", ' || id || ']')::jsonb::text, (left('-0', id + 1))::jsonb::text
(j::jsonb -> 'a')::float8
(j::jsonb -> 'c')::int
to_jsonb(k)::numeric
to_jsonb(i)::boolean
to_jsonb(n)::numeric, to_jsonb(n)::int, to_jsonb(n)::float8, to_jsonb(o)::boolean, to_jsonb(n)::numeric(9, 1)
select id from t order by j::json -> 'a'
select id from t order by j::json
1::float(10), 1::float(25)
select ((1000000 + 1 / 3.0) - 1000000) * 3 < 1
select sum((1000000 + v / 3.0 - 1000000) * 3) = 3 from (values (1), (2)) y(v)
select 1 / (1 / 3.0 * 3 - 1) -- refused
select id, percent_rank() over (partition by o order by n / 30 * 15 - 1 desc) from t order by id
select (i / 3.0 - 1) * 100 > 0, count(*) from t group by i / 3.0 - 1 order by 1, 2
select o, dense_rank() over (order by o, (sum(n) / 3 - 1) * 100 desc) from t group by o order by 1
select d * 3 < 1 from (select 1000000 + 1 / 3.0 - 1000000 d) x
select power(1000000 + 1 / 3.0 - 1000000, 2) * 9 < 1
select sqrt(1000000 + 1 / 9.0 - 1000000) * 3 < 1
select power(1 / 3.0 * 3 - 1, -1) -- refused
select round((n - avg(n) over ()) / stddev(n) over (), 3) from t order by id
select sqrt(avg(power(n - a, 2))) from (select n, avg(n) over () a from t) x
select 'a', 1 / 3.0 - 0.1 union all select 'b', 4096 / 1073741824.0 order by 1
select round(v - avg(v) over ()) from (values (1700000000123), (1700000000124), (1700000002000)) y(v) order by v
select stddev(v), variance(v), stddev(v) = 0 from (values (1.1), (1.1)) y(v)
select * from (select id, n / 3 - 1 v from t) x order by id
with a as (select id, n / 3 - 1 v from t) select a.*, b.* from a, a b where a.id = b.id order by a.v
select o, sum(n / 3) v from t group by o union all select null, sum(n / 3) from t order by v
n / 3 + coalesce(i, 0)
select mb / 1024 from (select b / 1024.0 / 1024 mb from t union all select sum(b / 1024.0 / 1024) from t) c order by 1
with a as (select sum(b / 1024.0) mb from t), c as (select b / 1024.0 / 1024 mb from t) select mb from (select * from a union all select * from c) x order by 1
select round(stddev(1700000000000 + g * 1000), 2) from generate_series(1, 100) g
select round(exp(ln(n / 1)), 6), round(200000 * 0.004 / (1 - power(1.004, -360)), 2) from t where n > 0 order by id
select stddev(v), variance(v), var_pop(v), stddev_pop(v) from (values (1700000000001), (1700000000002), (1700000000004), (null)) x(v)
select stddev(v), variance(v), variance(distinct v), stddev(v) filter (where v > 0) from (values (-7), (-2), (2), (-13), (3)) x(v)
select stddev(v), var_pop(v), (select variance(id) from t where id > 9) from (values (5)) x(v)
select stddev(i) over (order by id rows 1 preceding), variance(b) over () > 0 from t order by id
select s, count(*) from (select stddev(g) s from generate_series(10, 49) g group by g / 10) q group by s
select round(stddev(1700000000000000 + g * 1000000000::bigint), -3) from generate_series(1, 100) g
select count(*) from (select g / 3.0 x from generate_series(1, 9) g) a join (select g / 3.0 + 0 x from generate_series(1, 9) g) b on a.x = b.x
with a as (select id, n / 7 - 1 v from t) select id from a, (select max(v) m from a) b where v = m
select count(*) from (select g / 3.0 x from generate_series(1, 100) g) a join (select sum(g / 3.0) x from generate_series(1, 100) g group by g) b using (x)
select count(*) from (select g / 3.0 from generate_series(1, 100) g union select sum(g / 3.0) from generate_series(1, 100) g group by g) b
select g from generate_series(1, 3) g where g / 3.0 in (select sum(h / 3.0) from generate_series(1, 3) h group by h)
select g from (select g, g / 3.0 x, sum(g / 3.0) over (order by g) c from generate_series(1, 5) g) s where c > x order by 1

-- Quotients as keys
select count(*) from (values (1 / 3.0 + 1), (1 / 3.0 + 2 - 1)) x(v) group by v having count(*) > 1
select 1234567 in (select 1 / 3.0 + 2 / 3.0 + 1234566)
select id, round(b % 1000 + 1 / 3.0 - b % 1000, 3), count(*) from t group by id, b % 1000 + 1 / 3.0 - b % 1000 order by id
select n / 7 * 100 v, count(*) from t where id < 5 group by 1 having count(*) > 0 order by 1
select n / 7 * 100 v, o, count(*) from t group by rollup (v, o) order by 1, 2, 3
select distinct o, n / 7 - 1 from t order by 1, 2
select distinct n - avg(n) over () d from t order by d limit 3
select distinct sum(n) / 7 * 100 from t group by o order by 1
select o, count(distinct n / 7 - 1), sum(distinct n / 7 * 100) from t group by o order by o
select id, count(*) over (partition by o, n / 7 * 100) from t order by id
select 'a', 1 / 3.0 * 100 union select 'b', 1 / 3.0 * 100 union select 'b', 1 / 3.0 + 1 order by 1, 2
with x as (select id, n / 7 - 1 v from t) select * from x except select * from x where id > 2 order by id
with x as (select id, n / 7 - 1 v from t) select id from x where v in (select max(v) from x) or v < all (select v from x where id <> 2 and v is not null) order by id
with x as (select id, n / 7 - 1 v from t) select x.id, y.id from x left join x y using (v) order by 1
with x as (select id, n / 7 - 1 v from t) select x.id, y.id from x left join x y on x.v = y.v order by 1
with x as (select id, n / 7 - 1 v from t) select x.id, y.id from x full join x y on x.v = y.v order by 1, 2
select id, (select count(distinct u.n / 7 - t.id) from t u where u.id <= t.id) from t order by id
select o from t group by o having sum(n) / 7 * 100 in (select n / 7 * 100 from t) order by 1
select n / 100 * 100 = any (array[2.5, 0]) from t order by id
select array_agg(100 + n / 4 - 100 order by id) from t
select array_agg(distinct n / 4 - 1) from t
with recursive r(v) as (select 1 / 3.0 union all select v + 1 from r where v < 3) select * from r order by 1
with recursive r(v) as (select 1 / 3.0 union select v + 1 from r where v < 3) select * from r
select count(*) from (select distinct g / 7.0 * 100 - g from generate_series(1, 20000) g) x
select o from t group by o having count(*) > any (select coalesce(avg(i), 0) from t group by o) order by 1
select o from t group by o having sum(1) in (select avg(i) * 2 from t group by o) order by 1
select o, count(*)::numeric / 5 * 100 in (select 40) from t group by o order by 1
select id, n / sum(n) over () * 100 >= all (select n / sum(n) over () * 100 from t where n is not null) from t order by id
select id from t where 0.0000005 + id / 3.0 - id / 3.0 in (select 0.0000005)
select id from t where i <> 0 and n / i * 100 in (select u.n / u.i * 100 from t u where u.i <> 0 and u.o = t.o) order by id
with a as (select g, g / 7.0 * 100 q from generate_series(1, 20000) g) select count(*) from a where q in (select q from a where g % 2 = 0) or q >= all (select q from a)
with a as (select g % 2000 k, g / 7.0 * 100 q from generate_series(1, 20000) g) select count(*) from a where (k, q) in (select k, max(q) from a group by k)
with a as (select g, g / 7.0 * 100 q from generate_series(1, 20000) g) select count(*) from a join a b on a.q = b.q
with a as (select g, coalesce(g / 4.0, 0) q from generate_series(1, 20000) g) select count(*) from a, a b where a.q = b.q
select sum(n / i) filter (where i <> 0), count(id / i) filter (where i <> 0), round(avg(n / i * 100) filter (where i <> 0), 3) from t
select id, max(n / i) filter (where i <> 0) over (order by id) from t order by id

-- Expressions that a condition guards, and sorting by formulas
case when i <> 0 then n / i in (select 0.05) end
case when i <> 0 then n / i * 100 in (select 5) end
case when i <> 0 then 14 / i in (select 2) end
case when i = 0 then null when 14 / i > 0 then 14 / i not in (select 2) else 14 / i < all (select id from t) end
case when i = 0 then false when 14 / i in (select 2) then true end
case i when 0 then false else 14 / i in (select 2) end
i = 0 or 14 / i in (select 2)
i <> 0 and 14 / i in (select 2)
coalesce(nullif(i = 0, false), 14 / i in (select 2))
select id from t where i = 0 or n / i * 100 in (select 5) order by id
select id from t where not (i <> 0 and 14 / i in (select 2)) order by id
select id from t where i <> 0 and 14 / i in (select 2) order by id
select id from t where i <> 0 and exists (select 1 from t u where u.id = 14 / t.i) order by id
select id from t where i = 0 or exists (select 1 from t u where u.id = 14 / t.i) order by id
case when i <> 0 then (select 14 / i) end
case when i <> 0 then (select sum(u.id) / t.i from t u) end
case when i <> 0 then (select count(*) from t u where u.id > 14 / t.i) end
case when i <> 0 then exists (select 1 from t u where u.id = 14 / t.i) end
case when i <> 0 then id in (select u.id / t.i + 1 from t u) end
case when i <> 0 then array(select u.id / t.i from t u order by u.id) end
case when i <> 0 then (14 / i, id) in (select 2, 1) end
case when i <> 0 then case when id > 1 then 14 / i in (select -2) end end
case when k ~ '^\d+$' then k::int in (select 12) end
case when k ~ '^\d+$' then (select max(u.id) from t u where u.id < t.k::int) end
case when f > 0 then ln(f) > any (select 0.5) end
case when i <> 0 then 14 / i = any (array[2, 3]) end
case when i <> 0 then 14 / i = any (a) end
case when i <> 0 then 14 / i in (1, 2, 3, 4, 5, 6, 7, 8) end
case when i <> 0 then n / i * 100 in (1, 2, 3, 4, 5, 6, 7, 8) end
select o, case when sum(i) <> 0 then count(*) / sum(i) in (select 0) end from t group by id, o order by id
select id, case when i <> 0 then (select 14 / i) end from t group by id, i order by id
select id, case when sum(i) <> 0 then (select 14 / sum(t.i)) end from t group by id order by id
select sum(case when i <> 0 then (select 14 / i) end) from t
select case when id > 1 then sum(case when 14 / nullif(i, 0) in (select 2) then 1 end) end from t group by id order by id
select case when count(*) > 1 then bool_or(id / 1 in (select 2)) end from t
select case when id > 1 then bool_or(id / 1 in (select 1)) over () end from t order by id
case when id > 9 then (select 1 / (count(*) - count(*)) from t) end
case when id > 9 then (select id from t) end
case when id = 1 then (select u.id from t u where u.id <= t.id) end
select id from (values (1, 1 / 3.0 * 3), (2, 1)) x(id, v) order by v limit 1
select id, id / 3.0 - 1 v from t union all select 9, 1 / 7.0 - 1 order by 2 desc, 1 limit 3
select id from (values (1, 1 / 3.0 - 1), (2, 1000 + 1 / 3.0 - 1001), (3, 1 / 7.0 - 1)) x(id, v) order by v, id limit 1
select id from (values (1, 1 / 3.0 - 1), (2, 1000 + 1 / 3.0 - 1001), (3, 1 / 7.0 - 1)) x(id, v) order by v desc, id limit 1
select id from (values (1, 1 / 3.0 - 1), (2, 1000 + 1 / 3.0 - 1001), (3, 1 / 7.0 - 1)) x(id, v) order by id, v
select o, sum(n) / 7 * 100 p from t group by o order by p desc nulls last limit 2
select o, sum(n) / 7 * 100 from t group by 1 having count(*) > 0 order by 2, 1
select o, array_agg(id order by n / 7 - 1 desc, id), percentile_cont(0.5) within group (order by n / 7 - 1) from t group by 1 order by 1
select o, string_agg(s, ',' order by n / i * 100, id) filter (where i <> 0) from t group by o order by 1
select id, sum(n) over (partition by o order by n / 7 - 1, id) from t order by n / 7 * 100, id
select id, lag(id) over w from t window w as (order by n / 7 - 1, id) order by 1
select id, (select u.id from t u order by abs(u.n / 7 - t.n), u.id limit 1) from t order by id
select x.id, y.id from t x, lateral (select u.id from t u order by abs(u.n / 7 - x.n), u.id limit 2) y order by 1, 2
select distinct on (o) o, id from t order by o, n / 7 - 1 desc, id
select id, unnest(a) from t order by n / 7 - 1, 2
select -n / 7 * 100 n from t order by n
select n / 7 * 100 n from t order by -n
select * from (select id, n / 7 - 1 v from t order by 2, 1 limit 3) x order by v desc, id
select count(*), max(g) from (select g from generate_series(1, 300000) g order by (g::bigint * 7919 % 100003) / (g + 0.5) * 100 limit 10) x
select o, rank() over (order by sum(n) / sum(sum(n)) over () * 100) from t group by o order by 1
select id from t order by (select avg(u.n) * 100 from t u where u.id <= t.id), id
select case when lower(s) = 'bonn' then (select max(u.id) / t.id from t u) end from t group by lower(s), id order by id
case when o then (select u.s from t u where u.id = t.id + 1) else 'x' end
coalesce(s, (select u.s from t u where u.id = t.id - 1))
case when i <> 0 then round((select sum(u.n) / t.i from t u), 2) end
select x.id from t x join t y on x.id = y.id and (x.i = 0 or 14 / x.i in (select 2)) order by 1
select id from t order by case when i <> 0 then 14 / i in (select 2) end, id
select id, (select u.id from t u order by abs(u.n / 7 - t.n), u.id limit 1) from t order by 1
select x.id, y.id from t x join t y on x.i = -y.i order by id
select id, t.id from t order by id
select array_agg(k::int order by k::int) filter (where k ~ '^\d+$'), jsonb_agg(14 / i order by id) filter (where i <> 0) from t
select array_agg(distinct 14 / i order by 14 / i) filter (where i <> 0) from t
select percentile_cont(0.5) within group (order by n / i) filter (where i <> 0) from t
select id from t order by n / 7 * $1 desc, id limit $2 offset $3 -- with [100, 2, 1]
select id from t order by n / $1 - 1, id limit $2 -- with ["7", "3"]
select id from t order by n / 7 - 1, id limit $1 -- with [null]
select n / $1 * 100 v, count(*) from t group by 1 order by 1 -- with [7]
select n / $1 * 100, count(*) from t where id < $2 group by n / $1 * 100 order by 1 -- with [7, 5]
select count(distinct n / 7 - $1) from t where s <> $2 -- with [1, "x"]
select id from t where n / 7 * $1 in (select n / 7 * $1 from t where id = any($2)) order by id -- with [100, [1, 2]]
select id from t where $1 in (select n / 5 * 100 from t) order by id -- with [50]
select id, rank() over (order by n / $1 * 100) from t order by id -- with [7]
select n / 7 - $1 from t union select $2 order by 1 -- with [1, 2]
case when i <> $1 then $2 / i in (select $3::int) end -- with [0, 14, 2]
case when s like $1 then (select count(*) from t u where u.id < t.k::int) end -- with ["B%"]
case when $1 then 14 / i in (select 2) end -- with [false]
select 'a' k, avg(n) * 100 v from t union all select 'b', avg(i) * 100 from t order by v, k
select s, n / 7 * 100 v from t union all select 'total', sum(n) / 7 * 100 from t order by v, s
select id, n / 7 * 100 v from t where id < 5 union all select 9, 5 order by v desc limit 1
select d, n / 7 * 100 v from t union all select '2020-01-01', 5 order by v, d
select sum(n) v, sum(n) v from t group by o order by v
select s::text, s from t order by s
case when i <> 0 then (select count(*) from (select id from t) q where q.id > 14 / t.i) end
select id, case when i <> 0 then (select 14 / i) end, count(*) from t group by id, i, lower(s) order by 1
select sum(case when i <> 0 then (select 14 / i) end) from t group by lower(s) order by 1
select count(*) from t where i = 0 or exists (select 14 / i) group by o::text order by 1
select n / 7 * 100 x, n / 7 * 10 x from t order by x
select id, case when id = 1 then (select u.i from t u where u.id <= t.id) end from t group by 1 order by 1
select lower(s) l, case when lower(s) = 'bonn' then (select max(u.id) / t.id from t u) end from t group by l, id order by id

-- Subqueries under conditions
case when id > 4 then (select id from t) end
case when id > 9 then (select max(i) from t where 14 / i > 1) end
case when id > 9 then (select max(u.i) from t u where u.id < t.id and 14 / u.i > 1) end
case when id > 9 then id in (select 14 / i from t) end
case when id > 9 then exists (select 1 from t where k::int > 1) end
case when id > 9 then (select max(v) from (select 14 / i v from t) x) end
case when id > 9 then (select 14 / i from t union select 1) end
case when id > 9 then (with x as (select 14 / i v from t) select max(v) from x) end
case when id > 3 then (with x as (select 14 / id v from t) select max(v) from x) end
case when id > 3 then (select 14 / id from t order by id desc limit 1) end
case when id > 3 then (select count(*) from t a join t b on a.id = b.id where a.id / 2 = b.id / 2) end
case when id > 3 then (with recursive r(v) as (select 64 union all select v / 2 from r where v > 1) select count(*) from r) end
case when id > 3 then (select sum(n) / 7 * 100 p from t group by o order by p desc nulls last limit 1) end
case when id > 3 then (select count(*) from t a left join (select id / 2 h from t) b on a.id = b.h) end
case when id > 3 then (select count(*) from (select id / 2 h from t) a full join (select id / 3 h from t) b using (h)) end
case when id > 3 then array(select id / 2 from t order by id) end
coalesce(i, (select i from t where id = 1))
o or n > (select avg(n) from t)
case when (select count(*) from t where i > 100) > 0 then (select 1 / count(*) from t where i > 100) end
case when exists (select 1 from t u where u.id = t.id and u.i <> 0) then (select 14 / i) end
case when id in (select id from t where i <> 0) then 14 / i in (select 2) end
coalesce((select 1 from t u where u.id = t.id and u.i = 0), (select 14 / i), (select 7 / (id - 1)))
select id, case when count(*) = 2 then (select u.i from t u where u.id <= t.id) end from t group by id order by id
select o, case when count(*) = 1 then (select u.id from t u where u.o is not distinct from t.o) end from t group by o order by o
select o, case when sum(1) filter (where true) = 1 then (select u.id from t u where u.o is not distinct from t.o) end from t group by o order by o
select case when count(*) > 9 then (select id from t) end from t
select case when count(*) = 5 then (select id from t where id = 2) end from t
select o from t group by o having count(*) > 1 or (select u.id from t u where u.o is not distinct from t.o) = 5 order by o
select id, case when lower(s) = 'bonn' then (select u.i from t u where u.id <= t.id) end from t group by id, lower(s) order by id
select id / 2, case when id / 2 > 9 then (select id from t) end from t group by 1 order by 1
select id / 2 h, case when id / 2 > 0 then (select max(id) / 2 from t) end from t group by rollup(id / 2) order by 1
select o, case when count(*) > 1 then count(*) in (select id / 1 from t) end from t group by o order by o
select o, case when avg(n) > 1 then (select id from t where id = 1) end from t group by o order by o
select o, case when count(*) > 1 then (select id from t where id = 1) end from t join (select 1 id) x using (id) group by o order by o
select id, case when row_number() over (order by id) = 1 then (select u.i from t u where u.id <= t.id) end from t order by id -- refused
select id, case when row_number() over (order by id) = 1 then (select u.i from t u where u.id = t.id) end from t order by id
select x.id, y.id from t x left join t y on x.id = y.id and (x.i = 0 or y.id = (select id from t where id = 1)) order by 1
select count(*) from (select 1 from generate_series(1, 30) a, generate_series(1, 12) b, generate_series(1, b) c group by a, b having avg(1 + a * 0.1 * (c % 3 = 0)::int) in (1.1, 1.2, 1.3, 1.4, 1.6, 1.7)) x
select avg(n), avg(i), avg(b), avg(distinct i), round(avg(n), 2), avg(n) filter (where false) from t
select avg(case when n > (select avg(n) from t where i < (select avg(i) from t)) then 1 else 0 end) from t

-- Values that are equal on paper
select g from generate_series(-4, 4) g order by abs(g / 7.0 * 100), g
select g / 2 from generate_series(0, 9) g group by 1 order by stddev(g), variance(g * 1.5), 1
select a, b from generate_series(1, 60) a, generate_series(1, 60) b order by a * -10007.3 / b, a, b
with y as (select id, n / 7 * 100 v from t) select row_to_json(y)::text is null, id from y order by v, id
with y as (select id, n / 7 * 100 v from t) select count(y.*) from y where v in (select v from y)
with y as (select id, n / 7 * 100 v from t) select * from y natural join y z order by v
with y as (select id, n / 7 v from t) select * from y a, y b where a.v * 2 = b.v * 2 order by 1
with y(a, b) as (select id, n / 7 v from t) select * from (select * from y order by b * 3 limit 2) z union all select 1, 2 order by 1, 2
with y as (select id, n / 7 v from t) select id from y where exists (select * from y z where z.v * 3 = y.v * 3) order by 1
with y as (select id, n / 7 * 100 v from t) select id, (select count(*) from t where n / 7 * 100 <= v) from y order by 1
with y as (select o, avg(n) v from t group by o) select * from y where v = (select max(v) from y)
with y as (select o, avg(n) v from t group by o) select *, v * 100 / sum(v) over () p from y order by p
select id, avg(n) over (order by id rows 1 preceding) m from t order by m, id
select id from t order by extract(epoch from ts) / 3600, id
select mode() within group (order by n / 7 * 100) from t
select nullif(1 / 3.0 + 2 / 3.0, 1)
select id, n / nullif(i / 7.0 - 1, 0) from t where i <> 0 order by 1
select id, round(nullif(n / 7 * 100, 0), 2), nullif(avg(n) * 2, 5) from t group by id, n order by 1
select id from t order by greatest(n / 7 * 100, 0), power(n / 7, 2), sqrt(abs(n / 7)), id
select avg(distinct n), avg(n) filter (where i > 0) from t group by o order by 1, 2
select o from t group by o having avg(n) > (select avg(n) from t) order by 1
select o from t group by rollup(o) order by avg(n) * 100, 1
select n / 7 * 100 v, count(*) from t group by rollup(1) order by 1, 2
select n / 7 * 100 + 1 from t group by n / 7 * 100 order by 1
select x.id from t x join lateral (select x.n / 7 * 100 v) y on y.v = x.n / 7 * 100 order by v, 1
select case when i > 0 then (select id / 1 from t order by id limit (select 1)) end from t order by id
select o, case when count(*) > 1 then sum(case when lower(s) = 'x' then (select id from t) end) over () end from t group by o, lower(s) order by 1, 2
with c as (select id, n / 7 * 100 p from t) select sum((p > 1 / 3.0 * 2)::int), p from c group by p order by p
with c as (select id, n / 7 * 100 p from t) select p > 1 / 3.0 * 2, count(*) from c group by p, p > 1 / 3.0 * 2 order by p
with c as (select id, n / 7 * 100 p from t) select p, (select sum((b.p > a.p)::int) from c b) from c a group by p order by p
with c as (select id, n / 7 * 100 p from t) select p from c group by p having p = (select max(p) from c)
with c as (select id, n / 7 * 100 p from t) select p from c group by p having p < 0 or p > (select max(14 / id) from c) order by 1
select lower(s) s from t group by s having s = 'Bonn' or s = (select s from t where id = 2) order by 1
with c as (select o, count(*) / 7.0 * 100 p from t group by o) select row_to_json(c) ->> 'o', json_array_length(json_agg(c) over ()) from c order by p, o
select id from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) order by p / q * r desc, id limit 2
select p / q * r v, count(*) from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) group by 1 order by v, 2
select count(*) from (select distinct p / q * r from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r)) y
select array_agg(id order by p / q * r, id) from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r)
with y as (select id, p / q * r v from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r)), z as (select * from y) select z.* from z order by v * 2, id
select id from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) where p / q * r = (select min(p / q * r) from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) where p / q * r > 0.5) order by id
with y as (select id, p / q * r v from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r)) select count(*) from y a join y b using (v)
with y as (select id, p / q * r v from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r)) select id from y where v in (select distinct v from y where id < 2) order by 1
with y as (select id, p / q * r v from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r)) select id, v = lag(v) over (order by id), v >= max(v) over (partition by id < 4) from y order by 1
select count(*) from (select p / q * r from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) where id = 1 union select p / q * r from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) where id > 1) u
select id, p / q * r v from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) where id = 1 union all select id, p / q * r from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) where id > 1 order by v, id
select id from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r) group by id order by max(p / q * r), id
with y as (select id, p / q * r v from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r)) select a.id, b.id, nullif(a.v, b.v) is null, (a.v, a.id) < (b.v, b.id) from y a, y b order by 1, 2
with y as (select distinct r, p / q * r v from (values (1, 1.0, 3, 2), (2, 2.0, 3, 1), (3, 1.0, 3, 2)) x(id, p, q, r)) select count(*) from (select * from y order by v limit 3) z
with y as (select distinct r, p / q v from (values (1, 3.98, 3), (2, 7.96, 6), (3, 3.98, 3), (4, 3.97, 3), (5, 7.94, 6)) x(id, p, q)) select count(*) from (select * from y order by v limit 3) z
with y as (select id, p / q * r v from (values (1, 1.0, 3, 2), (2, 2.0, 6, 2), (3, 5.0, 7, 1), (4, 10.0, 14, 1), (5, 5.0, 2, 1), (6, 5.0, 1, 0.5)) x(id, p, q, r)) select id, (select count(*) from y b where b.v <= y.v) from y order by 1

-- Equal quotients and guarded subqueries in larger queries
select case when count(*)>1 then (select i from t where id=1) end from t a join t b on a.id=b.id
select a.o, case when count(*)>0 then count(*)*100.0/(select count(*)/1 from t) end from t a join t b on a.id=b.id group by a.o order by 1
select a.o from t a join t b on a.id=b.id group by a.o having count(*)>5 or max(a.i) > (select i from t where id=4) order by 1
select coalesce(i,(select id from t where i=0)), count(*) from t group by coalesce(i,(select id from t where i=0)) order by 1
select id from t where i<0 or (id,d) in (select id, ts::date from t) order by id
select id from t where i<0 or id in (select id from t where d > date '2022-01-01' order by id limit (select 1)) order by id
select a.id from t a left join t b on a.id=b.id and (a.i>0 or (b.id,b.i) in (select id, i/1 from t)) order by 1
with recursive c(v) as (select 100/3.0*2 union all select v/3 from c where v > 100/7.0) select * from c
with recursive c(k,v) as (select 1, 1000/3.0 union all select k+1, v*1.05 from c where v < (select avg(n)*2 from t)) select count(*) from c
with recursive c as (select 1 k, 1000/3.0*2 v union all select k+1, v/2 from c where v > (select avg(i) from t)) select k from c order by k
with c as (select n/7*100 p from t) select p, (select count(*) from c b where b.p > a.p) from c a group by p order by 1
with c as (select id, n/7*100 p from t) select p from c group by p having p = (select max(p) from c)
with c as (select id, n/7*100 p from t), g as (select p from c union select p from c) select id from c join g on c.p=g.p order by 1
with c as (select id, o, n/7*100 p from t) select id from c a where p > (select avg(p) from c b where b.id=a.id) order by 1
with c as (select id, o, n/7*100 p from t) select id from c where p = greatest(p, 1/3.0*2) order by id
with c as (select distinct * from (select o, 1/7.0*100*id/id p from t) z) select * from c order by p, o
with c as (select o, count(*)/7.0*100 p from t group by o) select row_to_json(c)->>'o' from c order by p, o
with c as (select o, count(*)/7.0*100 p from t group by o) select o, (select count(t.*) from t) from c order by p, o
with c as (select o, count(*)/7.0*100 p from t group by o) select json_agg(c order by p, o) is null from c
select g, avg(a*100.0/b) from (values (1,1,3),(2,1,3),(2,1,3)) v(g,a,b) group by g order by 2,1
select a/b - 398/300::float8 from (values (3.98,3),(7.96,6)) v(a,b) order by a/b
select g from (values (1,3.98,3),(2,7.96,6)) v(g,a,b) where a/b > 1/3.0 order by (a/b)::float8, g desc
select count(*) from (select g, avg(n) m from (values (1,1.32),(1,1.33),(1,1.33)) v(g,n) group by g order by 2) z where m = 398/300::float8
select case when i>0 then (id,i) in (select id, i/1 from t) end from t order by t.id
select id from t where i<0 or (id,i) in (select id, i/1 from t) order by id
select case when i>0 then (select id/1 from t order by id limit (select 1)) end from t order by t.id
select case when i>0 then (select s from t where id=1) else 'x' end g, count(*) from t group by case when i>0 then (select s from t where id=1) else 'x' end order by 1
select a.o, case when count(*)>1 then (select i from t where id=1) end from t a join t b on a.id=b.id group by a.o order by 1
with c as (select id, n/7*100 p from t) select p, (select count(*) from c b where b.p > a.p) from c a group by p order by 1
with recursive c(k,v) as (select 1, 100/3.0*2 union all select k+1, v/3 from c where v > 100/7.0) select * from c order by k
with c as (select id, n/7*100 p from t) select id, p > avg(p) over (partition by id) from c order by id
select (a/b)::float8 = 398/300::float8 from (values (3.98,3),(7.96,6)) v(a,b) order by a/b
select a/b = 398/300::float8 from (values (3.98,3),(7.96,6)) v(a,b) order by a/b
select g, avg(x/3.0) from (values (1,1),(2,1),(2,1)) v(g,x) group by g order by 2, 1

-- Operands beyond 15 digits, volatile arguments, and whole rows
select floor(avg(1700000000123)), avg(1700000000123) = 1700000000123 from generate_series(1, 5303)
select round(avg(x)), round(sum(x) / count(*)) from (select 1700000000000 + g x from generate_series(1, 100000) g) z
select count(*) from (select n, floor(avg('19'::text::numeric)) a from generate_series(1, 300) n, generate_series(1, n) g group by n) z where a <> 19
select g, (9000000000000000001 - g) / 7000000.0, 5.5 / (100000000000000000 + g), (g * 1000000000000000000) / 3000000000000000000.0 from generate_series(-3, 3) g order by 2, 1
select a, b from generate_series(1, 40) a, generate_series(1, 40) b order by a * 37000000000000000 / (b * 1000.0), a, b
select z is null, z is not null from (select null::int x) z
select id, t is null, t is not null from t order by id
select x.id from t x left join t y on y.id = x.id + 1 where y is null order by 1
select avg(case when random() < 0.5 then 10 end), stddev(case when random() < 0.5 then 10 end) from generate_series(1, 1000)
select case when count(*) filter (where exists (select 1 from t where i = 0)) > 1 then (select s from t where id = 1) end from t
select o from t group by o having sum((select 1)) < 2 or sum(n) > (select sum(n) / 2 from t) order by o
select coalesce(sum((select n from t u where u.id = t.id)), (select n from t where id = 1)) from t
select o from t group by o having count(*) filter (where id in (select id from t where i > 0)) > 0 or sum(n) > (select sum(n) / 2 from t) order by o
select count(*) from (select n, floor(avg(1700000000123457)) a from generate_series(1,100) n, generate_series(1,n) g group by n) z where a<>1700000000123457
select avg(nullif(floor(random()*2)::int,0)) from generate_series(1,10000)
select nullif(1 / 4.0, '0.25'), nullif(1 / 4.0 * 2, 0.5::float8), nullif(n / 2, null) from t order by id
select case when n/7*100 > i/3.0 then 'a' else 'b' end g, count(*) from t group by case when n/7*100 > i/3.0 then 'a' else 'b' end order by 1
select count(*) from generate_series(1, 300) g where g / (g * 12345678901234567::numeric) <> 1 / 12345678901234567::numeric
select count(*) from generate_series(1, 300) g where (g * 1234567891.0) / (g * 1234567891000000000::numeric) <> 0.000000001
select count(*) from generate_series(1, 300) g where (g * 12345678912345678912345678::numeric * 7) / (g * 12345678912345678912345678::numeric) <> 7
select count(*) from generate_series(1, 300) g where floor((g * 12345678912345678912345678::numeric * 7) / (g * 12345678912345678912345678::numeric)) <> 7
select count(*) from generate_series(1, 300) g where (g * 1234567891.0) / (g * 1234567891000000000::numeric(28, 0)) <> 0.000000001
select count(*) from generate_series(1, 300) g where (g * 12345678912345678912345678::numeric(30, 0) * 7) / (g * 12345678912345678912345678::numeric(30, 0)) <> 7
-- Numbers with 13 digits or more
select floor(a/3.0*3) from (values (10000000000001::bigint),(10000000000003),(10000000000000)) x(a)
select a/1000.0*1000 = a, floor(a/1000.0*1000) from (select 1700000000000 + 7919*g a from generate_series(1,500) g) x order by a
select floor(extract(epoch from timestamp '2024-01-01 00:00:01.123')*1000), extract(epoch from timestamp '2024-01-01 00:00:01.123456')*1000000 = 1704067201123456
select a - avg(a) over () from (values (1700000000123::bigint)) x(a)
select a/1.0 in (1700000000123456781, 5), a/1.0 between 1 and 1700000000123456781 from (values (1700000000123456789::bigint)) x(a)
select (1700000000123456380/1e3)::bigint
select round(1700000000999999500/1e9,6)::text
select (1700000000123456789 - floor(1700000000123456789/1e9)*1e9)::text, floor(1700000000123456789/1e9)*1e9 <= 1699999999999999999, (floor(1700000000123456789/1e9)*1e9)::bigint
select avg(e) - avg(s), round(avg(e) - avg(s)), round((avg(e)-avg(s))/86400000,1) from (select 1700000000000+g*7919 s, 1703000000000+g*g*7919 e from generate_series(1,7) g) x
select round(avg(e)), avg(e)::bigint, floor(avg(e)/1000), max(e)-avg(e) from (select 1703000000000+g*g*7919 e from generate_series(1,8) g) x
select round(sum(e/100.0),2), round(sum(e/100.0)*1.19,2) from (select 17030000000+g*g*7919 e from generate_series(1,80) g) x
select floor(e/1000.0/60)*60, round(e/1000.0,1), e/1000.0 - floor(e/1000.0) from (select 1703000000000+g*g*7000 e from generate_series(1,300) g) x order by e
select count(*) from t a join t b on a.i / 1.0 = b.i::bigint
select floor(n / 7)::text, floor(n / 7) * 0.5, ceil(n / 7) % 3, sum(round(n / 7)) over () from t order by id
select x from (select x, avg(x) over (partition by g) a from (values (1,1709212455678123),(2,1709212455678123),(2,1709212455678124)) v(g,x)) q where x >= a order by x
select floor(x/1e9), n/3 from (values (1709212455678123457)) v(x), t order by n/3, id
select g from generate_series(0, ceil(7/2.0)) g
select a[ceil(i/7.0)], floor(n / 7) / 2 from t order by id
select x/1e9 k, count(*) from (values (1709212455678123000)) v(x) group by x/1e9 order by 1
select k from (select coalesce(x/1e9, 0) k from (values (1709212455678123457)) v(x)) y order by k
select sum(g / 2.0) = sum(g) / 2.0 from generate_series(1, 300000) g
select nullif(stddev(x / 3.0), 0), stddev(x / 3.0) = 0 from (values (1), (1), (null)) v(x)
select id, stddev(n / 3) over (order by id), var_pop(n / 3) over (partition by id) = 0 from t order by id
select o, stddev(v), variance(distinct v) from (select o, n / 3 v from t) x group by o order by o
select n/3 a, i/2.0 c, n/3 - i/2.0 from t group by rollup(n/3, i/2.0) order by 1, 2
select n/3 - i/2.0, n/3 * 2 > i/2.0 * 3 from t group by n/3, i/2.0 order by n/3, i/2.0
select id from t where b * 1.0 / (b + 1) > (select avg(b) from t) or b * 1.0 / (b + 1) >= (select max(b * 1.0 / (b + 1)) from t) order by 1
select * from (select o, avg(n), avg(i) from t group by o) x order by 1
select * from (select id, n/3, i/2.0 from t) x order by 2, id
with x as (select o, count(*), count(n), max(i), max(n) from t group by o) select * from (select * from x) y order by 1
select least(r, 1e30), coalesce(r, n / 3), case when id > 2 then r else n / 3 end, coalesce(r, f, n / 3) from t order by id
select id, a/b from (values (1, 1999999999.0, 3000000001), (2, 5999999997.0, 2999999998), (3, 1999999999.0, 3000000001), (4, 2000000000.0, 6000000000), (5, 1.0, 3)) v(id,a,b) order by a/b, id
select g % 7, rank() over (order by avg(1700000000000 + g*g)) from generate_series(1,20000) g group by 1 order by 1
select id from (select id, p/q - lag(p/q) over (order by id) d from (values (1,1.0,3),(2,1.0,3),(3,2.0,3)) v(id,p,q)) x where d > 0
select id, f < 1e30, n < 1e30, b > -1e30, abs(f) > 1e-20, n > 1e-20 from t order by id
select 1e22, 1e-17, -1e30, 300000000000000000 * 1e-18
select v - w, count(*) from (select n/3.0 v, id/7.0 w from t) x group by v - w order by 2, 1
select id, n/3.0 - (select avg(n) from t), n/3.0 - avg(n) over () from t order by id
