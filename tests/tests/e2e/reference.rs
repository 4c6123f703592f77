//! The manual's reference lists the settings and the views' columns that the server has. `make reference` rewrites these
//! lists, and keeps the descriptions.

use std::fmt::Write;

use cairn_tests::{Client, Server};

const PAGE: &str = "../docs/user/reference.md";
const SETTINGS_HEADER: &str = "| Setting | Default | Meaning |\n|---|---|---|\n";
const COLUMNS_HEADER: &str = "| Column | Type | Meaning |\n|---|---|---|\n";
const MISSING: &str = "(describe this)";

/// Returns the lines that a query of one column returns.
fn lines(client: &mut Client, query: &str) -> Vec<String> {
    let joined = client.ok(&format!("select string_agg(line, E'\\n') from ({query}) q (line)"));
    joined.value().lines().map(str::to_owned).collect()
}

fn settings(client: &mut Client) -> Vec<String> {
    let query = "select format('| `%s` | `%s` | %s |', name, boot_val, short_desc) from pg_settings
                 where name like 'cairn.%' and short_desc not like '%for testing.' order by name";
    lines(client, query)
}

/// Returns a view's section, with the descriptions that `page` has for it.
fn view_section(client: &mut Client, view: &str, page: &str) -> String {
    let heading = format!("\n### `{view}`\n\n");
    let old = page.split_once(&heading).map_or("", |(_, rest)| rest.split("\n### ").next().unwrap_or(rest));
    let summary = old.split_once("\n\n").map_or(MISSING, |(summary, _)| summary);
    let mut section = format!("{heading}{summary}\n\n{COLUMNS_HEADER}");
    let query = format!(
        "select attname || ' ' || format_type(atttypid, atttypmod) from pg_attribute
         where attrelid = '{view}'::regclass and attnum > 0 order by attnum"
    );
    for column in lines(client, &query) {
        let (name, type_name) = column.split_once(' ').expect("a name and a type");
        let row = old.lines().find_map(|line| line.strip_prefix(&format!("| `{name}` | "))?.strip_suffix(" |"));
        let meaning = row.and_then(|cells| cells.split_once(" | ")).map_or(MISSING, |(_, meaning)| meaning);
        writeln!(section, "| `{name}` | {type_name} | {meaning} |").expect("a string grows");
    }
    section
}

#[test]
fn the_reference_is_current() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let page = std::fs::read_to_string(PAGE).expect("the reference");
    let (introduction, _) = page.split_once(SETTINGS_HEADER).expect("the table of settings");
    let mut generated = format!("{introduction}{SETTINGS_HEADER}{}\n\n## Views\n", settings(&mut client).join("\n"));
    let views = "select relname::text from pg_class where relname like 'cairn\\_%' and relkind = 'v' order by 1";
    for view in lines(&mut client, views) {
        generated += &view_section(&mut client, &view, &page);
    }
    if std::env::var_os("CAIRN_REWRITE").is_some() {
        std::fs::write(PAGE, &generated).expect("the reference is writable");
    } else {
        assert!(generated == page, "{PAGE} is outdated; run `make reference`");
    }
    assert!(!generated.contains(MISSING), "replace \"{MISSING}\" in {PAGE}");
}
