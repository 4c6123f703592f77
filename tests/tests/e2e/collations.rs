//! Linguistic collations: index use, and the C library's locale names, which a PostgreSQL server has only if its system
//! does. The corpus file `sql/collations_icu.sql` compares results with PostgreSQL's.

use cairn_tests::{Client, ENGINES, Server};

#[test]
fn c_library_locales_sort_and_convert_case_as_glibc_does() {
    let server = Server::start(&[]);
    server.connect().ok("create database plain locale 'C' template template0");
    let mut client = Client::connect_to(server.port(), "plain").expect("it exists");
    client.ok("create collation american (locale = 'en_US.UTF-8')");
    // The output of `sort` with glibc 2.36.
    let sorted = "$a;1-1;11;1-2;_a;a;A;aa;a b;ab;Ab;a c;a-d;.b;B;+z";
    for name in ["en_US", "en_US.utf8", "en_US.UTF-8", "american"] {
        let query = format!("select w from string_to_table('{sorted}', ';') w order by w collate \"{name}\"");
        assert_eq!(client.ok(&query).text(), sorted, "{name}");
    }
    let functions = r#"select upper(w), initcap(w), w ilike 'É%', w ~ '^\w', upper('i' collate "tr_TR")
        from (select 'é''ßa' collate american as w) s"#;
    assert_eq!(client.ok(functions).text(), "É'ßA,É'ßa,t,t,İ");
    for options in ["locale = 'xx_XX'", "locale = 'en_US.latin1'", "provider = icu, locale = 'not a locale'"] {
        assert_eq!(client.err(&format!("create collation wrong ({options})")), "22023", "{options}");
    }
}

#[test]
fn a_collated_index_serves_equality_ranges_and_order() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for engine in ENGINES {
        client.ok(&format!(r#"create table t (id int primary key, name varchar collate "en-x-icu") using {engine}"#));
        client.ok("insert into t select g, (array['a', 'B'])[1 + g % 2] || g from generate_series(1000, 5999) g");
        client.ok("create index by_name on t (name)");
        client.ok("analyze");
        for (query, rows, access) in [
            ("select id from t where name = 'B1001'", "1001", "Index Cond"),
            ("select id from t where name = any ('{B1001,a1002}') order by name", "1002;1001", "Index Cond"),
            ("select id from t where name between 'a5997' and 'B1002' order by name", "5998;1001", "Index Cond"),
            ("select id from t where (name, id) > ('a5998', 5998) order by name, id limit 1", "1001", "Index Cond"),
            ("select id from t order by name desc limit 2", "5999;5997", "Backward"),
            ("select max(name) from t", "B5999", "Backward"),
        ] {
            assert_eq!(client.ok(query).text(), rows, "{query}");
            let plan = client.ok(&format!("explain {query}")).text();
            assert!(plan.contains("by_name") && plan.contains(access) && !plan.contains("Sort"), "{query}: {plan}");
        }
        client.ok("drop table t");
    }
}
