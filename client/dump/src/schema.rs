//! Runs the dump rules and converts their rows to statements.

use std::collections::HashMap;

use cairn_client::{Connection, Error, Result, Row, quote_identifier, quote_literal};

use crate::privileges::Privileges;
use crate::rules::Stage;

/// The OID of the bootstrap superuser.
const SUPERUSER: &str = "10";

/// The statements for one object or one of its properties. Entries sort in the order in which a dump prefers them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Entry {
    pub(crate) stage: Stage,
    /// The name or the parent, which keeps the properties of an object together.
    group: String,
    /// The position of the rule in its stage.
    rule: usize,
    /// The definition, the owner and the comment.
    pub(crate) sql: String,
    pub(crate) name: Option<String>,
    pub(crate) parent: Option<String>,
    /// The text whose names are this entry's dependencies.
    pub(crate) uses: String,
    pub(crate) grants: String,
    pub(crate) refresh: Option<String>,
    pub(crate) placeholder: Option<String>,
}

/// Runs a catalog query and returns its rows as text.
pub(crate) fn select(connection: &mut Connection, query: &str) -> Result<Vec<Row>> {
    connection.simple_query(query)?.rows().collect()
}

/// Returns the sorted entries of these stages.
pub(crate) fn read(connection: &mut Connection, stages: &[Stage]) -> Result<Vec<Entry>> {
    let roles = select(connection, "SELECT oid, rolname FROM pg_roles")?;
    let roles: HashMap<&str, &str> = roles.iter().filter_map(|row| row.text(0).zip(row.text(1))).collect();
    let mut entries = Vec::new();
    for &stage in stages {
        // Earlier releases lack the view that the rule reads.
        if stage == Stage::Subscriptions && select(connection, "SELECT FROM pg_subscription")?.is_empty() {
            continue;
        }
        for (rule, (description, query)) in stage.rules().enumerate() {
            let failed = |error: Error| Error::new(error.code(), format!("cannot dump {description}: {error}"));
            for row in select(connection, &query).map_err(failed)? {
                entries.extend(Entry::of(stage, rule, &row, &roles).map_err(failed)?);
            }
        }
    }
    entries.sort();
    Ok(entries)
}

impl Entry {
    /// Returns the entry that creates the object without its body, if its kind allows that.
    pub(crate) fn without_body(&self) -> Option<Self> {
        let uses = self.placeholder.clone()?;
        Some(Self { sql: format!("{uses};\n"), uses, grants: String::new(), placeholder: None, ..self.clone() })
    }

    /// Returns the entry that replaces the placeholder. The definition of a routine always has OR REPLACE.
    pub(crate) fn replacement(&self) -> Self {
        match self.sql.strip_prefix("CREATE VIEW ") {
            Some(rest) => Self { sql: format!("CREATE OR REPLACE VIEW {rest}"), ..self.clone() },
            None => self.clone(),
        }
    }

    /// Converts a rule's row. Returns `None` if it has nothing to dump.
    fn of(stage: Stage, rule: usize, row: &Row, roles: &HashMap<&str, &str>) -> Result<Option<Self>> {
        let column = |name: &str| row.columns().iter().position(|it| it.name() == name).and_then(|at| row.text(at));
        let target = column("target").unwrap_or_default();
        let unknown = || Error::new("0A000", format!("{target} is of a kind that this version does not know"));
        let statement = column("statement").ok_or_else(unknown)?;
        let mut sql = match column("condition") {
            Some(condition) => conditional(condition, statement),
            None if statement.is_empty() => String::new(),
            None => format!("{statement};\n"),
        };
        if let Some(owner) = column("owner").filter(|owner| *owner != SUPERUSER).and_then(|owner| roles.get(owner)) {
            sql += &format!("ALTER {target} OWNER TO {};\n", quote_identifier(owner));
        }
        sql.extend(column("comment").map(|comment| format!("COMMENT ON {target} IS {};\n", quote_literal(comment))));
        let (prefix, initial) = (column("prefix").unwrap_or_default(), column("granted").unwrap_or_default());
        let grants = match column("acl") {
            Some(acl) => Privileges { prefix, target, column: column("attname"), acl, initial }
                .statements(roles.get(SUPERUSER).unwrap_or(&""))?,
            None => String::new(),
        };
        let owned = |name: &str| column(name).map(str::to_owned);
        Ok((!sql.is_empty() || !grants.is_empty()).then(|| Self {
            stage,
            group: owned("parent").or_else(|| owned("name")).unwrap_or_default(),
            rule,
            sql,
            name: owned("name"),
            parent: owned("parent"),
            uses: column("uses").unwrap_or(statement).to_owned(),
            grants,
            refresh: owned("refresh"),
            placeholder: owned("placeholder"),
        }))
    }
}

fn conditional(condition: &str, statement: &str) -> String {
    let body = format!("BEGIN IF {condition} THEN\n    {statement};\nEND IF; END");
    if body.contains("$$") { format!("DO {};\n", quote_literal(&body)) } else { format!("DO $${body}$$;\n") }
}
