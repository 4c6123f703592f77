-- Linguistic collations in every kind of definition.
create schema lang;
create collation lang.numbers (provider = icu, locale = 'en-u-kn-true');
create collation lang.american (locale = 'en_US.UTF-8');
create domain lang.german as text collate "de-x-icu" check (value < 'zz' collate lang.numbers);
create type lang.person as (name text collate lang.american, town lang.german);
create table lang.item (
    id int primary key,
    name text collate "en_US.UTF-8" unique,
    town lang.german,
    raw lang.german collate "C",
    code text check (code < 'v100' collate lang.numbers),
    early bool generated always as (name < 'M') stored
);
create index on lang.item (town, code collate lang.numbers desc);
create index on lang.item (lower(name) collate "C") where code > 'v9' collate lang.numbers;
create view lang.sorted as select code collate lang.numbers as code, name from lang.item order by 1;
insert into lang.item values (1, 'apple', 'Überlingen', 'ä', 'v20'), (2, 'Zoo', 'Aachen', 'b', 'v3');
