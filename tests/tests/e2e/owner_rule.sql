-- A probe in each kind of code that the role ann can attach to a table. `@` stands for the table's name, and the
-- statements above the first empty line run once for each database.
-- `note` records who runs it, and whether that session would keep its state. Expressions that cannot write call
-- `is_ann`, which fails for any other role.
create role ann login;
create schema own authorization ann;
set role ann;
create table own.seen (kind text, who text, is_restricted bool);
alter table own.seen replica identity full;
create function own.is_ann(int) returns bool language sql immutable as $$ select 1 / (current_user = 'ann')::int = 1 $$;
create function own.note(kind text) returns bool language plpgsql as $$
declare
    is_restricted bool := false;
begin
    begin
        unlisten *;
    exception when insufficient_privilege then
        is_restricted := true;
    end;
    insert into own.seen values (kind, current_user, is_restricted);
    return true;
end $$;
create function own.fire() returns trigger language plpgsql as $$ begin
    perform own.note(tg_name);
    return coalesce(new, old);
end $$;
create domain own.checked as int check (own.is_ann(value));
create type own.mood as enum ('sad');
create function own.mood_text(own.mood) returns text language sql as $$ select own.note('cast')::text $$;
create cast (own.mood as text) with function own.mood_text(own.mood);
reset role;

set role ann;
create table own.@ (
    n int primary key constraint probe check (own.note('check')),
    filled bool default own.note('default'),
    single own.checked default 1,
    several own.checked[] default '{1}',
    mood own.mood default 'sad',
    computed bool generated always as (own.is_ann(n)) stored
);
create index on own.@ (own.is_ann(n)) where own.is_ann(n + 1);
create trigger before_row before insert or update or delete on own.@ for each row execute function own.fire();
create trigger after_row after insert or update or delete on own.@ for each row when (own.note('condition'))
    execute function own.fire();
create trigger statement after insert or update or delete or truncate on own.@ execute function own.fire();
create constraint trigger deferred after insert on own.@ initially deferred for each row execute function own.fire();
reset role;
