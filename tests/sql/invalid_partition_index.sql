-- CREATE INDEX attaches a partition's invalid index instead of building another.
create table ipi (a int) partition by range (a);
create table ipi_mid partition of ipi for values from (0) to (100) partition by range (a);
create table ipi_leaf partition of ipi_mid for values from (0) to (10);
create index on only ipi_mid (a);
create index on ipi (a);
select indexrelid::regclass::text, inhparent::regclass::text from pg_index left join pg_inherits on inhrelid = indexrelid where indrelid in ('ipi'::regclass, 'ipi_mid'::regclass, 'ipi_leaf'::regclass) order by indrelid;
create index on ipi_leaf (a);
alter index ipi_mid_a_idx attach partition ipi_leaf_a_idx;
select indisvalid from pg_index where indrelid = 'ipi'::regclass;
