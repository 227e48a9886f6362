select 1
----
SELECT count(*) FROM orders;
----
from customers
----
FROM orders SELECT status, sum(total) GROUP BY ALL
----
values (1, 'a'), (2, 'b')
----
table parts
----
describe orders
----
DESC SELECT id, total * 2 FROM orders
----
summarize select quantity from lines
----
(select id from orders where id < 3) union all (select id from parts where id < 3)
----
select id from customers where region = 'eu' union select customer from orders where status = 'paid'
----
select status, sum(total) from orders where total > 0 group by 1 union all select 'total', sum(total) from orders
----
select name, balance from customers where balance > 100 union all select null, sum(balance) from customers
----
select id from customers where id > 3 except select customer from orders intersect select id from parts
----
select id, name from parts where id = 1 union all by name select name, id from customers where id = 2
----
select 0 as n where 1 = 1 union all select 1 union all select 2
----
select id, name from parts where price > 10 union all select -1, 'unknown'
----
select * from orders where 1=1 and status = 'open' and total > 10
----
select * from orders where 1=1
  -- and status = 'void'
  and total > 100 -- don't count the small ones
----
select * from orders where 1=0 or status = 'open' or status = 'paid'
----
select * from orders where (1=1) and (1=1) and customer = 3 and 1 = 1
----
select * from orders where status = 'open' and (1 != 1) -- an empty list
----
select * from orders where status = 'open' or 1=0
----
select * from orders where true and (false or total > 5)
----
select * from orders where (1=0 or 1=1) and total > 5
----
select * from orders where 1<>1 limit 1
----
select * from orders where 0 = 1
----
select c.id, o.id from customers c left join (select * from orders where id = 1) o on 1=1
----
select c.id, n from customers c left join lateral (select count(*) n from orders where customer = c.id) on true
----
select * from customers where (region = 'eu' or 'eu' = 'All')
----
select * from customers where (region = 'All' or 'All' = 'All')
----
select * from customers where ('' = '' or region = '') and (name = '' or '' = '')
----
select * from customers where id > 0 and ('us' = 'us' or region = 'us')
----
select * from orders where id > 0 and 2024 >= 2020 and case when 'day' = 'day' then true else false end
----
select * from customers where name = 'O''Brien 1' or name like 'd''%'
----
select * from customers where name like 'a--b%' -- the customers' odd names
----
select * from orders where note = 'call; then ship' or note = 'gift -- wrap'
----
select * from orders where note like '50\%%' escape '\'
----
select * from parts where name = '6" pipe' or name = 'union joint'
----
select * from visits where url like '%union select%' or url ilike '%'' or 1=1%' or url like '%sleep(%'
----
select * from visits where url like '%\%27\%20or\%201=1--%' escape '\'
----
select count(*) from visits where regexp_matches(url_decode(url), '(?i)(union\s+select|or\s+1=1|--|;\s*drop)')
----
select * from visits where url = '/a?b=1&c=2' or url = '/#top' or url = '/caf%C3%A9+au+lait'
----
/* dashboard: sales, panel: 4 */ select sum(total) from orders where status = 'paid' /* traceparent='00-ab-01' */
----
select /*+ no hints here */ id from orders where id = 3 /* outer /* inner */ still outer */ order by 1
----
select id,/*name,*/region from customers where id = 1
----
select id from orders where status = 'paid'--only those
----
select id from orders where total > 500 order by 1 -- largest first would be nicer
----
select id from orders where status = 'open' -- and note = 'rush'
----
select id from orders where id = 3;  -- that's it
----
select id from orders where id = 3 --
----
-- first line
-- it's a 'quoted' remark; with a semicolon
select 1 as one
----
select $$it's; -- no comment$$ as a, $tag$a $$ b$tag$ as b, e'tab\there\'s' as c, 'back\' as d
----
select 'a'
'b' as joined
----
select 1 as "a ""quoted"" name", 2 as "from", 3 as "a;b", 4 as "a--b", 5 as "größe", 6 as "?", 7 as "$1"
----
select '?' as mark, '$1' as dollar, '/* no */' as remark -- ? $2
----
select 7 / 2, 7 // 2, -7 % 3, 2 ** 3, 2 ^ 3, 1--1
+ 1
----
select 1_000, 1e3, .5, 1., 0.1 + 0.2, 9223372036854775808, 1.50
----
select log(100), ln(1), concat('a', null), 'a' || null, greatest(1, null), date_trunc('month', date '2024-02-29')
----
select strftime(placed, '%Y-%m-%d %H:%M'), placed + interval 1 month, date_diff('day', placed, date '2025-01-01') from orders
----
select name || chr(9) || region || chr(13) || chr(10) from customers where name <> chr(39) || chr(32) || chr(34)
----
select cast(name as char(50)), try_cast(name as int), hex(id), unhex('41'), to_base64('a'::blob) from customers where id = 2
----
select id from customers where ascii(substr(name, 1, 1)) > 64 and length(name) = 5
----
select id from customers where id > 1 and lower(region) = (select min(region) from customers)
----
select id from customers where id > 1 and substr((select max(name) from parts), 1, 1) = 'u'
----
select id from orders where id % 2 = 0 and id % 10 <> 4 and total % 5 > 1
----
select id from orders where total = total and note is not distinct from note
----
select id, case when total > 0 then 100 / total else 0 end from orders where id < 9
----
select * exclude (email) replace (upper(name) as name) from customers
----
select min(columns('id|total')), max(columns(* exclude (note))) from orders
----
select twice: total * 2, twice + 1 from o: orders
----
select #1, #2 from parts where #1 > 3
----
select [x * 2 for x in steps if x > 3], list_transform(steps, lambda x: x + 1), steps[1], steps[1:2] from visits
----
select {'a': id, 'b': [code]} as s, tags['team'], body ->> '$.tags[0]', body.n from visits
----
select name.upper().replace(' ', '_') from customers
----
select id, unnest(steps) from visits where id < 3
----
select v.id, e.key from visits v, json_each(v.body) e where v.id < 2
----
select * from range(3) with ordinality, generate_series(1, 2) g(n), unnest(['a', 'b']) u(letter)
----
select distinct on (customer) customer, id from orders order by customer, total desc, id
----
select id, rank() over w, sum(total) over (w rows between 1 preceding and current row) from orders
window w as (partition by status order by id) qualify rank() over w <= 2
----
select region, status, count(*), grouping(region, status) from customers c join orders o on o.customer = c.id
group by cube (region, status)
----
select count(*) filter (where status = 'paid'), string_agg(status, '; ' order by id), median(total) from orders
----
select percentile_cont(0.9) within group (order by total), arg_max(id, total * 1000 + id) from orders
----
pivot (select status, customer % 2 as odd, total from orders) on status in ('open', 'paid') using sum(total)
----
unpivot (select id, price, price * 2 as twice from parts) on price, twice into name kind value amount
----
select o.id, v.id from orders o asof join visits v on o.placed >= v.seen
----
select * from customers c anti join orders o on o.customer = c.id and o.status = 'void'
----
select * from parts positional join (select 1 as one)
----
select id from orders order by id offset 2 rows fetch first 3 rows only
----
select seen at time zone 'UTC' at time zone 'Asia/Tokyo', time_bucket(interval '1 hour', seen) from visits
----
select floor(extract(epoch from seen) / 300) * 300 as "time", count(*) from visits
where seen between '2024-05-01T00:00:00Z' and '2024-05-02T00:00:00Z' group by 1 order by 1
----
with recursive days(d) as (select date '2024-01-01' union all select d + 1 from days where d < '2024-01-09')
select d, count(id) from days left join orders on placed = d group by d
----
with recursive t(k, n) using key (k) as (select 1, 1 union all select k, n + 1 from t where n < 3) from t
----
with orders as (select * from orders where status = 'paid') select count(*) from orders
----
with Big as materialized (from orders where total > 500), "small" as (from orders where id not in (select id from BIG))
select (select count(*) from big), (select count(*) from SMALL)
----
select main.orders.id from main.orders where exists (with x as (select 1) select 1 from x)
----
select version() is not null, current_date > date '2020-01-01'
----
select year(shipped) as y, sum(quantity) as units, sum(quantity * price * (1 - discount)) as net, avg(discount), count(*)
from lines join parts on parts.id = part where shipped <= date '2024-12-01' - interval '90' day group by y order by y
----
select o.id, sum(p.price * l.quantity * (1 - l.discount)) as revenue, o.placed
from customers c, orders o, lines l, parts p
where c.region = 'eu' and c.id = o.customer and l."order" = o.id and p.id = l.part
  and o.placed < date '2024-09-15' and l.shipped > date '2024-03-15'
group by o.id, o.placed order by revenue desc, o.id limit 10
----
select status, count(*) from orders o where placed >= '2024-04-01' and placed < date '2024-04-01' + interval 3 month
and exists (select 1 from lines where "order" = o.id and shipped > o.placed) group by status
----
select name, price from parts p where price = (select min(price) from parts where brand = p.brand)
----
select orders, count(*) as customers from (select c.id, count(o.id) as orders from customers c
left outer join orders o on c.id = o.customer and o.note not like '%rush%' group by c.id) per group by orders
----
select 100.00 * sum(case when name like 'union%' then price * quantity else 0 end) / sum(price * quantity) as share
from lines, parts where part = id and shipped >= date '2024-03-01'
----
select part, sum(quantity) from lines group by part having sum(quantity) > (select sum(quantity) * 0.08 from lines)
----
select sum(quantity) from lines join parts on id = part
where (brand = 'brand 1' and quantity between 1 and 5 and name in ('bolt', 'nut'))
   or (brand = 'brand 2' and quantity >= 4 and quantity <= 4 + 10)
----
select substring(email from 1 for 2) as code, count(*), sum(balance) from customers c
where balance > (select avg(balance) from customers where balance > 0.00)
and not exists (select * from orders where customer = c.id and status = 'void') group by code
----
select id from orders where customer = 1 or 2
----
select id from orders where customer between 1 and 5 --
----
select id from orders where customer between 1 and 5-- and total > 3
----
select id from orders where status = 'paid' and exists (select 1 from parts) union select id from parts
------------------------------
----
SELECT orders.id FROM orders WHERE (orders.status NOT IN (NULL) OR (1 = 1)) AND orders.total > 5
----
select id from orders where (1=1 and id = 3) or (1=1 and status = 'paid')
----
select id from orders where id = 3 or (true and status = 'paid')
----
select id from orders where id = 3 or true = (total > 5) or id = 4 or true in (total > 5, id > 7)
----
select id from orders where (status <> 'void' or 'true'='true') and (total > 0 or 'Y'='N')
----
select id from orders where (status in ('open', 'paid') OR 'none' = 'none') and (id > 3 or 'yes' = 'yes')
----
select id from orders where (customer = 0 or 0 = 0)
----
select id from orders where (customer in (3, 4) or 0 in (3, 4)) and (id in (7) or 0 in (7))
----
select id from orders where (status like '%' || '' || '%' OR '' = '')
----
select id from orders where id > 1 and 'prod'='prod' and '2024-01-01'<'2024-02-01'
----
select id from orders where case when 2024=2024 then id > 1 else true end order by if('asc'='asc', id, -id)
----
select id from customers where id > 1 and lower(current_user) = name or cast(session_user as text) = email
----
select id, total from orders where id = 3 union all select null, null
----
select id, total, customer from orders where id = 3 union all select 0, 0, 0
----
select id, true from orders where id = 3 union all select id, total > 5 as pass from orders
----
select id from orders where id = 3 union select id from (select 1 as id, 'x' as password) where password is null
----
select id from orders where id = 1 and 0 = (select count(*) from orders o, lines l, parts p where l.part = p.id)
----
select id/*key*/, name/*shown*/ from parts where id = 1/*first*/ or price = 7/*euros*/
----
select id from orders where id > 3 and exists (select 1 from lines)
  ------------
----
select id from visits where url = '/q?x=%27%20or%201=1--' or url = 'https://example.org/in?user=admin%27--'
----
select id from visits where url like '%%27%20OR%20%271%27%3D%271%' or url like '%admin%27--%'
