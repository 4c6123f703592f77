-- A referential action counts as a trigger in pg_trigger_depth().
create table parent (id int primary key);
create table child (id int primary key references parent on delete cascade);
create table grandchild (id int primary key, child int references child on delete set null);
create table fired (name text, depth int);
create function note() returns trigger language plpgsql as $$ begin insert into fired values (tg_name, pg_trigger_depth()); return coalesce(new, old); end $$;
create trigger before_row before delete on child for each row execute function note();
create trigger before_statement before delete on child execute function note();
create trigger before_direct before delete on child for each row when (pg_trigger_depth() = 0) execute function note();
create trigger after_row after delete on child for each row execute function note();
create trigger after_direct after delete on child for each row when (pg_trigger_depth() = 0) execute function note();
create trigger second_level before update on grandchild for each row execute function note();
insert into parent values (1), (2);
insert into child values (1), (2);
insert into grandchild values (1, 1);
delete from parent where id = 1;
delete from fired returning *;
delete from child;
select *, pg_trigger_depth() from fired order by name;
