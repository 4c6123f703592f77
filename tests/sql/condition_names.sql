do $$ begin execute 'select a from (select 1 as a) x, (select 2 as a) y'; exception when ambiguous_column then raise exception 'caught %', sqlstate; end $$;
do $$ begin raise invalid_regular_expression; end $$;
do $$ begin raise sqlstate '39004'; exception when null_value_not_allowed then raise exception 'caught %', sqlstate; end $$;
do $$ begin null; exception when no_such_condition then null; end $$;
