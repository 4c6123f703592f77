//! The commands that list and describe objects.

use std::io::Write;

use cairn_client::{Error, Result, quote_literal};

use crate::programs::page;
use crate::shell::{Shell, output_error};
use crate::table::Table;

const KIND: &str = "CASE c.relkind WHEN 'r' THEN 'table' WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view'
    WHEN 'i' THEN 'index' WHEN 'S' THEN 'sequence' WHEN 'c' THEN 'composite type'
    WHEN 'p' THEN 'partitioned table' WHEN 'I' THEN 'partitioned index' END";
const RELATIONS: &str = "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace";

/// The sections below a table's columns, each with a query for its lines. `{oid}` is the table.
const SECTIONS: [(&str, &str); 13] = [
    (
        "Parameters",
        "SELECT concat('AS ', format_type(seqtypid, NULL), ' START ', seqstart, ' INCREMENT ', seqincrement,
            ' MINVALUE ', seqmin, ' MAXVALUE ', seqmax, CASE WHEN seqcycle THEN ' CYCLE' END)
        FROM pg_sequence WHERE seqrelid = {oid}",
    ),
    ("Partition key", "SELECT pg_get_partkeydef(partrelid) FROM pg_partitioned_table WHERE partrelid = {oid}"),
    (
        "Partition of",
        "SELECT concat_ws(' ', inhparent::regclass, pg_get_expr(c.relpartbound, c.oid))
        FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid WHERE inhrelid = {oid} AND c.relispartition",
    ),
    (
        "Partitions",
        "SELECT concat_ws(' ', c.oid::regclass, pg_get_expr(c.relpartbound, c.oid))
        FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid WHERE inhparent = {oid} AND c.relispartition ORDER BY 1",
    ),
    (
        "Inherits",
        "SELECT inhparent::regclass FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
        WHERE inhrelid = {oid} AND NOT c.relispartition ORDER BY inhseqno",
    ),
    (
        "Child tables",
        "SELECT c.oid::regclass::text FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
        WHERE inhparent = {oid} AND NOT c.relispartition ORDER BY 1",
    ),
    (
        "Indexes",
        "SELECT concat('\"', c.relname, '\"', CASE WHEN k.contype = 'p' THEN ' PRIMARY KEY,'
                WHEN k.contype = 'u' THEN ' UNIQUE CONSTRAINT,' WHEN i.indisunique THEN ' UNIQUE,' END, ' ',
            CASE WHEN k.contype = 'x' THEN pg_get_constraintdef(k.oid, true)
                ELSE substring(pg_get_indexdef(c.oid, 0, true) FROM ' USING (.*)') END,
            CASE WHEN k.contype <> 'x' AND k.condeferrable THEN ' DEFERRABLE' END,
            CASE WHEN k.contype <> 'x' AND k.condeferred THEN ' INITIALLY DEFERRED' END,
            CASE WHEN i.indisclustered THEN ' CLUSTER' END)
        FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
            LEFT JOIN pg_constraint k ON k.conindid = c.oid AND k.contype IN ('p', 'u', 'x')
        WHERE {oid} IN (i.indrelid, i.indexrelid) ORDER BY i.indisprimary DESC, c.relname",
    ),
    (
        "Check constraints",
        "SELECT '\"' || conname || '\" ' || pg_get_constraintdef(oid, true) FROM pg_constraint
        WHERE conrelid = {oid} AND contype = 'c' ORDER BY conname",
    ),
    (
        "Foreign-key constraints",
        "SELECT '\"' || conname || '\" ' || pg_get_constraintdef(oid, true) FROM pg_constraint
        WHERE conrelid = {oid} AND contype = 'f'
            AND conparentid NOT IN (SELECT oid FROM pg_constraint WHERE conrelid = {oid}) ORDER BY conname",
    ),
    (
        "Referenced by",
        "SELECT format('TABLE \"%s\" CONSTRAINT \"%s\" %s', conrelid::regclass, conname, pg_get_constraintdef(oid,
            true))
        FROM pg_constraint WHERE confrelid = {oid} AND contype = 'f' ORDER BY conname",
    ),
    (
        "Row-level security",
        "SELECT CASE WHEN NOT relrowsecurity THEN 'disabled' WHEN relforcerowsecurity THEN 'forced' ELSE 'enabled' END
        FROM pg_class WHERE oid = {oid} AND (relrowsecurity OR EXISTS (SELECT FROM pg_policy WHERE polrelid = {oid}))",
    ),
    (
        "Policies",
        "SELECT concat('POLICY \"', policyname, '\"', ' AS ' || nullif(permissive, 'PERMISSIVE'),
            ' FOR ' || nullif(cmd, 'ALL'), E'\\n      TO ' || nullif(array_to_string(roles, ','), 'public'),
            E'\\n      USING (' || qual || ')', E'\\n      WITH CHECK (' || with_check || ')')
        FROM pg_policies, pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.oid = {oid} AND schemaname = n.nspname AND tablename = c.relname ORDER BY policyname",
    ),
    (
        "Triggers",
        "SELECT substring(pg_get_triggerdef(oid, true) FROM ' TRIGGER (.*)') || CASE tgenabled WHEN 'D'
            THEN ' (disabled)'
            ELSE '' END FROM pg_trigger WHERE tgrelid = {oid} AND NOT tgisinternal ORDER BY tgname",
    ),
];

/// A name pattern, as regular expressions.
struct Pattern {
    schema: Option<String>,
    name: Option<String>,
    /// Whether to include the objects of the system.
    has_system: bool,
}

impl Pattern {
    /// Outside double quotes, `*` and `?` are wildcards, `.` ends the schema, and letters fold to lower case.
    fn parse(text: Option<&str>, has_system: bool) -> Self {
        let Some(text) = text else { return Self { schema: None, name: None, has_system } };
        let (mut schema, mut name, mut is_quoted) = (None, String::new(), false);
        let mut characters = text.chars().peekable();
        while let Some(character) = characters.next() {
            match character {
                '"' if is_quoted && characters.next_if_eq(&'"').is_some() => name.push('"'),
                '"' => is_quoted = !is_quoted,
                '*' if !is_quoted => name += ".*",
                '?' if !is_quoted => name.push('.'),
                '.' if !is_quoted => schema = Some(std::mem::take(&mut name)),
                _ if character.is_ascii_punctuation() => name.extend(['\\', character]),
                _ => name.push(if is_quoted { character } else { character.to_ascii_lowercase() }),
            }
        }
        Self { schema, name: Some(name), has_system: true }
    }

    fn matches(column: &str, expression: Option<&str>) -> String {
        expression.map_or("true".to_owned(), |text| format!("{column} ~ {}", quote_literal(&format!("^({text})$"))))
    }

    /// Returns the condition on an object that is in no schema.
    fn on_name(&self, column: &str) -> String {
        Self::matches(column, self.name.as_deref())
    }

    /// Returns the condition on an object in schema `n`. Without a schema in the pattern it must be `visible`.
    fn on_object(&self, column: &str, visible: &str) -> String {
        let schema = match self.schema.as_deref() {
            Some(schema) => Self::matches("n.nspname", Some(schema)),
            None if self.has_system => visible.to_owned(),
            None => format!("{visible} AND n.nspname NOT IN ('pg_catalog', 'information_schema')"),
        };
        format!("{} AND {schema}", self.on_name(column))
    }

    fn on_relation(&self) -> String {
        self.on_object("c.relname", "pg_table_is_visible(c.oid)")
    }

    fn on_function(&self) -> String {
        self.on_object("p.proname", "pg_function_is_visible(p.oid)")
    }
}

/// Returns the title and the query of a command that prints one list. `details` adds the comments.
fn list(command: &str, pattern: &Pattern, details: bool) -> Option<(&'static str, String)> {
    let more = |columns: &str| if details { format!(", {columns} AS \"Description\"") } else { String::new() };
    Some(match command {
        "l" | "list" => (
            "List of databases",
            format!(
                "SELECT datname AS \"Name\", pg_get_userbyid(datdba) AS \"Owner\", datctype AS \"Ctype\"{}
                FROM pg_database WHERE {} ORDER BY 1",
                more("shobj_description(oid, 'pg_database')"),
                pattern.on_name("datname"),
            ),
        ),
        "dn" => (
            "List of schemas",
            format!(
                "SELECT nspname AS \"Name\", pg_get_userbyid(nspowner) AS \"Owner\"{} FROM pg_namespace
                WHERE {} AND ({} OR nspname !~ '^pg_' AND nspname <> 'information_schema') ORDER BY 1",
                more("obj_description(oid, 'pg_namespace')"),
                pattern.on_name("nspname"),
                pattern.has_system,
            ),
        ),
        "du" | "dg" => (
            "List of roles",
            format!(
                "SELECT rolname AS \"Role name\", concat_ws(', ', CASE WHEN rolsuper THEN 'Superuser' END,
                    CASE WHEN NOT rolinherit THEN 'No inheritance' END, CASE WHEN rolcreaterole THEN 'Create role' END,
                    CASE WHEN rolcreatedb THEN 'Create DB' END, CASE WHEN NOT rolcanlogin THEN 'Cannot login' END
                ) AS \"Attributes\", ARRAY(SELECT pg_get_userbyid(m.roleid) FROM pg_auth_members m
                    WHERE m.member = r.oid ORDER BY 1) AS \"Member of\"{}
                FROM pg_roles r WHERE {} AND ({} OR rolname !~ '^pg_') ORDER BY 1",
                more("shobj_description(oid, 'pg_authid')"),
                pattern.on_name("rolname"),
                pattern.has_system,
            ),
        ),
        "dp" | "z" => (
            "Access privileges",
            format!(
                "SELECT n.nspname AS \"Schema\", c.relname AS \"Name\", {KIND} AS \"Type\",
                    array_to_string(c.relacl, E'\\n') AS \"Access privileges\",
                    (SELECT string_agg(attname || E':\\n  ' || array_to_string(attacl, E'\\n  '), E'\\n' ORDER BY attnum)
                        FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped) AS \"Column privileges\",
                    (SELECT string_agg(polname::text, E'\\n' ORDER BY polname) FROM pg_policy WHERE polrelid = c.oid)
                        AS \"Policies\"
                FROM {RELATIONS} WHERE strpos('rpvmS', c.relkind::text) > 0 AND {} ORDER BY 1, 2",
                pattern.on_relation(),
            ),
        ),
        "dx" => (
            "List of installed extensions",
            format!(
                "SELECT extname AS \"Name\", extversion AS \"Version\", extnamespace::regnamespace AS \"Schema\",
                    obj_description(oid, 'pg_extension') AS \"Description\" FROM pg_extension WHERE {} ORDER BY 1",
                pattern.on_name("extname"),
            ),
        ),
        "df" => (
            "List of functions",
            format!(
                "SELECT n.nspname AS \"Schema\", p.proname AS \"Name\", pg_get_function_result(p.oid)
                    AS \"Result data type\",
                    pg_get_function_arguments(p.oid) AS \"Argument data types\", CASE p.prokind WHEN 'a' THEN 'agg'
                    WHEN 'w' THEN 'window' WHEN 'p' THEN 'proc' ELSE 'func' END AS \"Type\"{}
                FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace WHERE {} ORDER BY 1, 2, 4",
                more("obj_description(p.oid, 'pg_proc')"),
                pattern.on_function(),
            ),
        ),
        "dT" => (
            "List of data types",
            format!(
                "SELECT n.nspname AS \"Schema\", format_type(t.oid, NULL) AS \"Name\",
                    obj_description(t.oid, 'pg_type') AS \"Description\"
                FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace LEFT JOIN pg_class c ON c.oid = t.typrelid
                WHERE coalesce(c.relkind, 'c') = 'c' AND t.oid NOT IN (SELECT typarray FROM pg_type) AND {} ORDER BY 1,
                    2",
                pattern.on_object("t.typname", "pg_type_is_visible(t.oid)"),
            ),
        ),
        _ => {
            let letters = command.strip_prefix('d').filter(|letters| letters.chars().all(|c| "tvmis".contains(c)))?;
            let letters = if letters.is_empty() { "tvms" } else { letters };
            let kinds = letters.replace('t', "rp").replace('s', "S").replace('i', "iI");
            let table = match letters.contains('i') {
                true => {
                    ", (SELECT t.relname FROM pg_index i JOIN pg_class t ON t.oid = i.indrelid
                    WHERE i.indexrelid = c.oid) AS \"Table\""
                }
                false => "",
            };
            let query = format!(
                "SELECT n.nspname AS \"Schema\", c.relname AS \"Name\", {KIND} AS \"Type\",
                    pg_get_userbyid(c.relowner) AS \"Owner\"{table}{}
                FROM {RELATIONS} WHERE strpos('{kinds}', c.relkind::text) > 0 AND {} ORDER BY 1, 2",
                more(
                    "(SELECT amname FROM pg_am m WHERE m.oid = c.relam) AS \"Access method\",
                    pg_size_pretty(pg_table_size(c.oid)) AS \"Size\", obj_description(c.oid, 'pg_class')"
                ),
                pattern.on_relation(),
            );
            ("List of relations", query)
        }
    })
}

impl Shell {
    /// Runs a command of this module, and returns whether `command` is one.
    pub(crate) fn describe(&mut self, command: &str, argument: Option<&str>) -> Result<bool> {
        let name = command.trim_end_matches(['+', 'S']);
        let (details, pattern) = (command.contains('+'), Pattern::parse(argument, command.contains('S')));
        let missing =
            |kind: &str| Error::new("42704", format!("no {kind} is named \"{}\"", argument.unwrap_or_default()));
        match (name, argument) {
            ("d", Some(_)) => {
                let query = format!(
                    "SELECT concat(c.oid, ' ', upper(left({KIND}, 1)), substr({KIND}, 2), ' \"', n.nspname, '.',
                        c.relname, '\"')
                    FROM {RELATIONS} WHERE {} ORDER BY n.nspname, c.relname",
                    pattern.on_relation()
                );
                let relations = self.texts(&query)?;
                for (oid, title) in relations.iter().filter_map(|relation| relation.split_once(' ')) {
                    self.describe_relation(oid, title, details)?;
                }
                relations.first().ok_or_else(|| missing("relation"))?;
            }
            ("sf" | "sv", Some(_)) => {
                let query = match name {
                    "sf" => format!(
                        "SELECT pg_get_functiondef(p.oid) FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
                        WHERE {} ORDER BY 1",
                        pattern.on_function()
                    ),
                    _ => format!(
                        "SELECT format(E'CREATE %s VIEW %I.%I AS\\n%s',
                            CASE c.relkind WHEN 'v' THEN 'OR REPLACE' ELSE 'MATERIALIZED' END,
                            n.nspname, c.relname, left(pg_get_viewdef(c.oid, true), -1))
                        FROM {RELATIONS} WHERE c.relkind IN ('v', 'm') AND {} ORDER BY 1",
                        pattern.on_relation()
                    ),
                };
                let definitions = self.texts(&query)?;
                definitions.first().ok_or_else(|| missing(if name == "sf" { "function" } else { "view" }))?;
                definitions.iter().try_for_each(|definition| self.print(definition.trim_end()))?;
            }
            _ => {
                let Some((title, query)) = list(name, &pattern, details) else { return Ok(false) };
                self.print_query(&query, title, None)?;
            }
        }
        Ok(true)
    }

    fn describe_relation(&mut self, oid: &str, title: &str, details: bool) -> Result<()> {
        let mut footer = String::new();
        for (heading, query) in SECTIONS {
            let lines = self.texts(&query.replace("{oid}", oid))?;
            if !lines.is_empty() {
                footer += &format!("{heading}:\n    {}\n", lines.join("\n    "));
            }
        }
        if details {
            let query = format!(
                "SELECT concat(CASE WHEN relkind IN ('v', 'm') THEN E'View definition:\\n' || pg_get_viewdef(c.oid,
                    true) || E'\\n' END,
                    'Access method: ' || m.amname || E'\\n', 'Comment: ' || obj_description(c.oid, 'pg_class')
                        || E'\\n')
                FROM pg_class c LEFT JOIN pg_am m ON m.oid = c.relam WHERE c.oid = {oid}"
            );
            footer.extend(self.texts(&query)?);
        }
        let comment = if details { ", col_description(a.attrelid, a.attnum) AS \"Description\"" } else { "" };
        let query = format!(
            "SELECT a.attname AS \"Column\", format_type(a.atttypid, a.atttypmod) AS \"Type\",
                coalesce((SELECT o.collname::text FROM pg_collation o, pg_type t
                    WHERE o.oid = a.attcollation AND t.oid = a.atttypid AND o.oid <> t.typcollation), '')
                        AS \"Collation\",
                CASE WHEN a.attnotnull THEN 'not null' ELSE '' END AS \"Nullable\",
                CASE WHEN a.attidentity = 'a' THEN 'generated always as identity'
                    WHEN a.attidentity = 'd' THEN 'generated by default as identity'
                    WHEN a.attgenerated = 's' THEN 'generated always as (' || pg_get_expr(d.adbin, d.adrelid, true)
                        || ') stored'
                    ELSE coalesce(pg_get_expr(d.adbin, d.adrelid, true), '') END AS \"Default\"{comment}
            FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
            WHERE a.attrelid = {oid} AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum"
        );
        self.print_query(&query, title, Some(&footer))
    }

    /// Returns the first column of a query's rows.
    fn texts(&mut self, query: &str) -> Result<Vec<String>> {
        self.control.check()?;
        Ok(self.connection.query_text(query, &[])?.iter().filter_map(|row| row.text(0)).map(str::to_owned).collect())
    }

    fn print_query(&mut self, query: &str, title: &str, footer: Option<&str>) -> Result<()> {
        let screen = self.paged_screen();
        for result in self.connection.simple_query(query)?.results()? {
            let mut table =
                Table::new(&self.format, self.is_json, result.columns.as_deref().unwrap_or_default(), Some(title));
            result.rows.into_iter().try_for_each(|row| table.push(&mut self.output, row)).map_err(output_error)?;
            page(screen, &mut self.output, |to| table.finish(to, footer)).map_err(output_error)?;
        }
        self.output.flush().map_err(output_error)
    }
}
