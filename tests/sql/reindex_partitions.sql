-- REINDEX of a partitioned table or index rebuilds the indexes of its partitions.
create table rp (a int, b int) partition by range (a);
create table rp_mid partition of rp for values from (0) to (100) partition by range (a);
create table rp_leaf partition of rp_mid for values from (0) to (10);
create index on rp (a);
create index on rp (b);
insert into rp values (1, 2);
create view rp_rebuilt as select relname, relfilenode <> oid as is_rebuilt from pg_class where relname like 'rp\_leaf\__\_idx';
reindex index rp_a_idx;
select * from rp_rebuilt order by 1;
reindex table rp;
select * from rp_rebuilt order by 1;
reindex table concurrently rp;
select a from rp where b = 2;
