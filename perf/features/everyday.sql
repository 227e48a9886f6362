select count(*), sum(amount) from sales
select region, count(*), sum(amount) from sales group by 1 order by 3 desc
select * from sales where buyer = 7 order by day desc limit 20
select date_trunc('month', day), sum(amount) from sales group by 1 order by 1
select region, count(distinct buyer) from sales group by 1
select id, amount from sales where region like 'r1%' and day >= '2024-12-01' order by amount desc limit 10
select buyer, min(day), max(day) from sales group by 1 having count(*) > 3
select region, sum(amount * qty) from sales group by rollup (region)
select region, sum(bytes) / 1024 / 1024 from sales group by 1
select day, sum(sum(amount)) over (order by day) from sales group by 1
select avg(amount), avg(qty) from sales
select region, round(avg(amount), 2) from sales group by 1 order by 2
select buyer from sales group by 1 having sum(minutes / 60.0) > 8
select buyer, sum(minutes / 60.0) as hours from sales group by 1 order by hours desc
select id, round(minutes / 60.0 * amount, 2) from sales where buyer = 3
select buyer, 0.7 * avg(qty) + 0.3 * avg(discount) as score from sales group by 1 order by score desc
select 'average: ' || avg(minutes) from sales
select buyer, sum(amount * (1 - discount / 100.0)) as net from sales group by 1 order by net desc limit 10
select buyer, avg(amount / qty) as price from sales group by 1 order by price desc
select region, round(100.0 * sum(amount) / sum(sum(amount)) over (), 1) from sales group by 1
select region, 100.0 * count(*) filter (where discount > 0) / count(*) from sales group by 1
select count(*) from sales where amount > (select avg(amount) from sales)
select count(*) from sales where amount / qty > 50
select id, amount / qty as price from sales order by price desc limit 10
select floor(amount / 50) * 50, count(*) from sales group by 1 order by 1
select minutes / 60.0 as hours, count(*) from sales group by 1 order by 1
select distinct discount / 100.0 from sales
select buyer, rank() over (order by avg(amount) desc) from sales group by 1
select day, avg(sum(amount)) over (order by day rows 6 preceding) from sales group by 1
with d as (select day, sum(amount) s from sales group by 1) select day, round((s / lag(s) over (order by day) - 1) * 100, 1) from d
select region, avg(amount), stddev(amount) from sales group by 1
select region, percentile_cont(0.5) within group (order by amount) from sales group by 1
select region, sum(amount) / nullif(sum(qty), 0) from sales group by 1 order by 2
select region, round(sum(bytes) / 1024.0 / 1024 / 1024, 2) from sales group by 1
select sum(round(amount / 1.19, 2)) from sales
select case when amount / qty >= 100 then 'high' else 'low' end, count(*) from sales group by 1
select count(*) from sales join (select region, avg(amount) a from sales group by 1) r using (region) where amount > 1.5 * a
select * from (select buyer, avg(amount) a from sales group by 1) b where a > 250 order by a
select extract(month from day), avg(amount)::numeric(10, 2) from sales group by 1 order by 1
select region, avg(case when discount > 0 then 1 else 0 end), max(amount) - avg(amount) from sales group by 1
