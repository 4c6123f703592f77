-- Settings that change quoting and XML.
create table item (id int primary key, s text, b bytea);
insert into item values (1, 'a', '\x01ab'), (2, '<B/>', '\xff');
select quote_ident('a'), quote_ident(s), format('%I', s), xmlelement(name x, b), xml_is_well_formed(s) from item order by id;
set quote_all_identifiers = on;
set xmlbinary = hex;
set xml option document;
select quote_ident('a'), quote_ident(s), format('%I', s), xmlelement(name x, b), xml_is_well_formed(s) from item order by id;
select s::xml from item where id = 2;
do $$ begin perform 'text'::xml; exception when invalid_xml_document then raise notice 'not a document'; end $$;
reset quote_all_identifiers;
reset xmlbinary;
reset xmloption;
select quote_ident('a'), quote_ident(s), format('%I', s), xmlelement(name x, b), xml_is_well_formed(s) from item order by id;
