-- A web shop with the indexes that its developers would create. Every value follows from its row number.
-- {customers} is 100,000 times the scale. A semicolon at the end of a line ends a statement.
create extension pg_trgm;
create table country (id int primary key, name text not null);
create table category (id int primary key, parent_id int references category, name text not null);
create table customer (id int primary key, email text not null unique, name text not null,
    country_id int not null references country, created_at timestamptz not null);
create table product (id int primary key, category_id int not null references category, title text not null,
    price numeric(10,2) not null, tags text[] not null, attrs jsonb not null);
create table orders (id int primary key, customer_id int not null references customer, status text not null,
    placed_at timestamptz not null, total numeric(12,2) not null, updated_at timestamptz);
create table item (order_id int not null references orders on delete cascade, line int not null,
    product_id int not null references product, quantity int not null, primary key (order_id, line));
create table price_band (low int primary key, high int not null, name text not null);
create table job (id int primary key, queue text not null, run_at timestamptz not null, done boolean not null);
create table audit (id bigserial primary key, order_id int, note text);
create table cart (customer_id int, product_id int, quantity int not null, primary key (customer_id, product_id));
create table review (id int primary key, words tsvector not null);
create table visit (id int primary key, page text not null) partition by range (id);
do $$ begin for i in 0..({customers} - 1) / 100 loop execute format(
    'create table visit_%s partition of visit for values from (%s) to (%s)', i, i * 100 + 1, i * 100 + 101); end loop; end $$;

insert into country select g, 'country ' || g from generate_series(1, 200) g;
insert into category select g, nullif(g / 4, 0), 'category ' || g from generate_series(1, {customers} / 5) g;
insert into customer
    select g, 'User' || g || '@example.org', md5(g::text), 1 + g % 200, timestamptz '2024-01-01' + g * interval '5 min'
    from generate_series(1, {customers}) g;
insert into product
    select g, 1 + g % ({customers} / 5), 'product ' || md5((g * 7)::text), (g % 9000) / 10.0 + 1,
        array['t' || g % ({customers} / 20), 'u' || g % 37],
        jsonb_build_object('sku', 'S' || g, 'colour', 'c' || g % 40, 'size', g % 12)
    from generate_series(1, {customers}) g;
insert into orders
    select g, 1 + (g::bigint * 7919) % {customers}, (array['paid', 'shipped', 'shipped', 'shipped', 'done'])[1 + g % 5],
        timestamptz '2025-01-01' + g * interval '1 min', (g % 50000) / 100.0, null
    from generate_series(1, {customers} * 4) g;
insert into item
    select o, l, 1 + (o::bigint * 31 + l * 1009) % {customers}, 1 + (o + l) % 4
    from generate_series(1, {customers} * 4) o, generate_series(1, 2) l;
insert into price_band select g * 10, g * 10 + 9, 'band ' || g from generate_series(0, {customers} / 2 - 1) g;
insert into job
    select g, 'q' || g % 5, timestamptz '2025-01-01' + g * interval '1 s', g <= {customers} * 2 - {customers} / 20
    from generate_series(1, {customers} * 2) g;
insert into review
    select g, to_tsvector('english', format('The %s of model%s was %s', (array['delivery', 'colour', 'price'])[1 + g % 3],
        g % ({customers} / 50), (array['great', 'disappointing', 'as promised', 'a surprise'])[1 + g % 4]))
    from generate_series(1, {customers}) g;
insert into visit select g, '/product/' || g from generate_series(1, {customers}) g;

create index on review using gin (words);
create index on customer (name collate "en-x-icu");
create index on category (parent_id);
create index on customer (lower(email));
create index on customer (country_id);
create index on product (category_id);
create index on product using gin (tags);
create index on product using gin (attrs);
create index on product using gin (title gin_trgm_ops);
create index on product ((attrs ->> 'sku'));
create index on orders (customer_id, placed_at);
create index on orders (placed_at);
create index on item (product_id);
create index on job (queue, run_at) where not done;

create function with_tax(amount numeric) returns numeric language plpgsql immutable
    as $$ begin return round(amount * 1.19, 2); end $$;
create function order_count(who int) returns bigint language plpgsql stable
    as $$ declare n bigint; begin select count(*) into n from orders where customer_id = who; return n; end $$;
create function sum_to(n int) returns bigint language plpgsql
    as $$ declare s bigint := 0; begin for i in 1..n loop s := s + i; end loop; return s; end $$;
create function touch() returns trigger language plpgsql
    as $$ begin new.updated_at := now(); insert into audit (order_id, note) values (new.id, tg_op); return new; end $$;
create trigger touch before update on orders for each row execute function touch();
create view order_summary as
    select o.id, o.customer_id, count(*) as lines, sum(i.quantity) as pieces
    from orders o join item i on i.order_id = o.id group by o.id, o.customer_id;

vacuum analyze;
