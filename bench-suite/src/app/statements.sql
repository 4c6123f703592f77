-- point
select * from customer where id = {n};
-- expression index
select id from customer where lower(email) = 'user{n}@example.org';
-- JSON expression index
select id, price from product where attrs ->> 'sku' = 'S{n}';
-- keyset page
select id, total from orders where placed_at < timestamptz '2025-01-02' + {n} * interval '1 min' order by placed_at desc limit 20;
-- keyset page by row comparison
select id from orders where (customer_id, placed_at) > ({n}, timestamptz '2025-03-01') order by customer_id, placed_at limit 20;
-- IN list of rows
select product_id from item where (order_id, line) in (({n}, 1), ({n} + 3, 2), ({n} + 8, 1)) order by order_id;
-- ANY of an array
select id, name from customer where id = any (array[{n}, {n} + 2, {n} + 4, {n} + 6, {n} + 8]) order by id;
-- OR of two indexes
select id from orders where id = {n} or customer_id = {n} order by id;
-- OR of ranges
select count(*), max(total) from orders where id between {n} and {n} + 9 or customer_id between {n} and {n} + 2;
-- min and max
select min(placed_at), max(placed_at) from orders;
-- five tables from one key
select o.id, c.name, k.name, p.title, i.quantity
from orders o join customer c on c.id = o.customer_id join country k on k.id = c.country_id
    join item i on i.order_id = o.id join product p on p.id = i.product_id
where o.id = {n} order by i.line;
-- seven tables with the key last
select k.name, o.id, p.title, g.name, up.name
from category g left join category up on up.id = g.parent_id join product p on p.category_id = g.id
    join item i on i.product_id = p.id join orders o on o.id = i.order_id join customer c on c.id = o.customer_id
    join country k on k.id = c.country_id
where c.email = 'User{n}@example.org' order by o.id, i.line;
-- newest page with joins
select o.id, c.name, k.name
from orders o join customer c on c.id = o.customer_id join country k on k.id = c.country_id
order by o.placed_at desc limit 25;
-- bought together
select other.product_id, count(*)
from item own join item other on other.order_id = own.order_id and other.product_id <> own.product_id
where own.product_id = {n} group by 1 order by 2 desc, 1 limit 5;
-- left join without a match
select c.id from customer c left join orders o on o.customer_id = c.id and o.status = 'paid'
where c.id between {n} and {n} + 19 and o.id is null order by 1;
-- join to a list
select p.id, p.price from unnest(array[{n}, {n} + 5, {n} + 9]) u(id) join product p using (id) order by 1;
-- range join
select o.id, b.name from orders o join price_band b on b.low between o.id - 9 and o.id
where o.id between {n} and {n} + 499 order by 1;
-- range join on time
select d, count(o.id)
from generate_series(0, 6) d left join orders o on o.placed_at >= timestamptz '2025-01-01' + ({n} + d * 10) * interval '1 min'
    and o.placed_at < timestamptz '2025-01-01' + ({n} + d * 10 + 10) * interval '1 min'
group by d order by d;
-- group for one customer
select o.status, count(*), sum(i.quantity) from orders o join item i on i.order_id = o.id
where o.customer_id = {n} group by 1 order by 1;
-- page with counts
select c.id, count(o.id) from customer c left join orders o on o.customer_id = c.id
where c.id between {n} and {n} + 24 group by c.id order by c.id;
-- HAVING and FILTER
select customer_id, count(*) filter (where status = 'paid'), array_agg(id order by id)
from orders where customer_id between {n} and {n} + 9 group by 1 having sum(total) > 40 order by 1;
-- view with GROUP BY
select * from order_summary where customer_id = {n} order by id;
-- DISTINCT ON
select distinct on (customer_id) customer_id, id from orders
where customer_id in ({n}, {n} + 1, {n} + 2) order by customer_id, placed_at desc;
-- page with a scalar subquery
select c.id, (select max(placed_at) from orders o where o.customer_id = c.id)
from customer c where c.id > {n} order by c.id limit 25;
-- EXISTS
select p.id from product p
where p.category_id = 1 + {n} / 5 and exists (select from item i where i.product_id = p.id and i.quantity > 2) order by 1;
-- NOT EXISTS with a limit
select c.id from customer c
where c.id > {n} and not exists (select from orders o where o.customer_id = c.id and o.status = 'done') order by c.id limit 10;
-- nested IN
select id, title from product
where id in (select product_id from item where order_id in (select id from orders where customer_id = {n})) order by id;
-- above the group's average
select o.id from orders o
where o.customer_id between {n} and {n} + 4 and o.total > (select avg(total) from orders same where same.customer_id = o.customer_id)
order by 1;
-- nested JSON
select c.id, (
    select json_agg(json_build_object('id', o.id, 'items', (
        select json_agg(i.product_id order by i.line) from item i where i.order_id = o.id)) order by o.id)
    from orders o where o.customer_id = c.id)::jsonb
from customer c where c.id = {n};
-- LATERAL with a limit
select c.id, o.id
from customer c cross join lateral (select id from orders where customer_id = c.id order by placed_at desc limit 2) o
where c.id between {n} and {n} + 24 order by 1, 2;
-- LATERAL aggregate
select o.id, lines.amount
from orders o left join lateral (
    select sum(i.quantity * p.price) amount from item i join product p on p.id = i.product_id where i.order_id = o.id) lines on true
where o.customer_id = {n} order by 1;
-- LATERAL function
select p.id, t.tag from product p, unnest(p.tags) t(tag) where p.id between {n} and {n} + 9 order by 1, 2;
-- CTE used twice
with own as (select id, total from orders where customer_id = {n})
select id, round(total / nullif((select sum(total) from own), 0), 4) from own order by id;
-- chain of CTEs
with own as (select id from orders where customer_id = {n}),
    bought as (select product_id, sum(quantity) pieces from item join own on own.id = order_id group by 1)
select p.title, pieces from bought join product p on p.id = product_id order by 1;
-- ancestors
with recursive up as (
    select id, parent_id from category where id = 1 + {n} / 5
    union all select c.id, c.parent_id from category c join up on c.id = up.parent_id)
select id from up order by id;
-- descendants with their products
with recursive down as (
    select id, 0 depth from category where id = {customers} / 300 + {n} % 50 + 1
    union all select c.id, depth + 1 from category c join down on c.parent_id = down.id)
select depth, count(*) from down join product p on p.category_id = down.id group by 1 order by 1;
-- running total
select id, sum(total) over (order by placed_at), total - lag(total) over (order by placed_at)
from orders where customer_id = {n} order by placed_at;
-- top two of each group
select customer_id, id
from (select customer_id, id, row_number() over (partition by customer_id order by total desc, id) n
    from orders where customer_id between {n} and {n} + 9) ranked
where n <= 2 order by 1, 2;
-- page with its total count
select id, count(*) over () from product where category_id = 1 + {n} / 5 order by price, id limit 3;
-- UNION ALL feed
(select 'order' kind, id, placed_at from orders where customer_id = {n} order by placed_at desc limit 3)
union all select 'signup', id, created_at from customer where id = {n} order by 3 desc, 1;
-- UNION
select product_id from item where order_id = {n} union select id from product where category_id = 1 + {n} / 5 order by 1;
-- EXCEPT
select id from customer where id between {n} and {n} + 19
except select customer_id from orders where customer_id between {n} and {n} + 19 and status = 'done' order by 1;
-- INTERSECT
select order_id from item where product_id = {n} intersect select order_id from item where product_id = 1 + ({n} + 1008) % {customers} order by 1;
-- jsonb containment
select id from product where attrs @> '{"sku": "S{n}"}';
-- array overlap
select id from product where tags && array['t' || {n} / 20] order by id;
-- ILIKE with trigrams
select id from product where title ilike '%' || substr(md5(({n} * 7)::text), 5, 8) || '%' order by id;
-- ranked text search
select id from review, websearch_to_tsquery('english', 'deliveries model' || {n} / 50) q where words @@ q
order by ts_rank(words, q) desc, id limit 10;
-- row of a partitioned table
select page from visit where id = {n};
-- page in collated order
select id from customer where name collate "en-x-icu" > md5({n}::text) order by name collate "en-x-icu" limit 20;
-- count of all
select count(*) from orders where status = 'paid';
-- report by month
select date_trunc('month', o.placed_at), sum(i.quantity * p.price)
from orders o join item i on i.order_id = o.id join product p on p.id = i.product_id group by 1 order by 1;
-- function on 100 rows
select sum(with_tax(price)) from product where id between {n} and {n} + 99;
-- function on all products
select sum(with_tax(price)) from product;
-- function with a query
select id, order_count(id) from customer where id between {n} and {n} + 24 order by id;
-- PL/pgSQL loop
select sum_to({customers} * 10);
-- take a job
update job set done = true
where id = (select id from job where queue = 'q1' and not done order by run_at limit 1 for update skip locked) returning id;
-- take a job in a CTE
with next as (select id from job where queue = 'q2' and not done order by run_at limit 1 for update skip locked)
update job set done = true from next where job.id = next.id returning job.id;
-- UPDATE from VALUES
update product p set price = v.price from (values ({n}, 5.0), ({n} + 1, 6.0), ({n} + 2, 7.0)) v(id, price) where p.id = v.id;
-- upsert from a join
insert into cart
select o.customer_id, i.product_id, sum(i.quantity) from orders o join item i on i.order_id = o.id where o.customer_id = {n} group by 1, 2
on conflict (customer_id, product_id) do update set quantity = cart.quantity + excluded.quantity;
-- DELETE with a subquery
delete from item where line = 2 and order_id in (select id from orders where customer_id = {n});
-- trigger on one row
update orders set total = total + 1 where id = {n};
-- trigger on 5,000 rows
update orders set total = total + 1 where id between {n} and {n} + 4999;
