//! Captures DDL and role commands for publications with `ddl = true`.
//!
//! A subscriber runs a statement's text as the same role, under the same settings and with the same start time. The
//! message is part of the statement's transaction and is written once the statement has succeeded, so it follows those
//! of nested statements.
//! Where a second execution would compute other values, the values are sent (`computed`).

pub(crate) mod computed;
mod roles;
mod scope;
mod temporary;
mod text;

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{AlterTable, CreateTable, Ddl};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::remote_ddl::RemoteSchema;
use cairn_sql_catalog::schema::{Relation, Sequence, TableKind};
use cairn_sql_exec::auth::current_role::current_user;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::activity::SessionActivity;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::schema_messages::{
    REPLAYED_START_SETTING, Replay, is_local_schema, publishes_ddl, send_new_bounds,
};
use cairn_sql_exec::settings::Settings;
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::{quote_ident, quote_literal};

use self::text::StatementText;

pub use computed::sent_value;
pub use roles::capture_role_statement;

/// The settings that can change what a definition means.
const SETTINGS: [&str; 10] = [
    "DateStyle",
    "IntervalStyle",
    "TimeZone",
    "array_nulls",
    "bytea_output",
    "default_table_access_method",
    "default_text_search_config",
    "extra_float_digits",
    "search_path",
    "transform_null_equals",
];

/// A DDL statement that is sent if it succeeds.
pub(crate) struct CapturedDdl {
    replay: Replay,
    stand_ins: Vec<temporary::StandIn>,
    before: Arc<Catalog>,
}

impl CapturedDdl {
    /// Returns `None` if the statement is not sent. Fails if a subscriber could not run it.
    pub(crate) fn begin(backend: &Backend, ddl: &Ddl, text: &str) -> Result<Option<Box<Self>>, SqlError> {
        let before = backend.catalog();
        if !publishes_ddl(&before) {
            return Ok(None);
        }
        let mut text = StatementText::new(text)?;
        if !scope::is_sent(backend, ddl, &mut text)? {
            return Ok(None);
        }
        let stand_ins = temporary::replace_like_sources(backend, ddl, &mut text)?;
        // A subscriber runs the statement in a transaction block.
        if ddl.runs_alone().is_some() {
            text.replace_keyword("concurrently", "");
        }
        if names_roles(ddl) {
            name_session_user(backend, &mut text)?;
        }
        let mut replay = in_session(&backend.settings, &backend.activity, &text);
        // A body may refer to temporary tables.
        replay.settings.insert("check_function_bodies".to_owned(), "off".to_owned());
        Ok(Some(Box::new(Self { replay, stand_ins, before })))
    }

    pub(crate) async fn finish(
        self,
        backend: &mut Backend,
        ddl: &Ddl,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let (Self { replay, stand_ins, before }, database) = (self, backend.database.oid);
        // The subscriber has the end of the last reservation, which may be outside the new bounds.
        for new in altered_sequences(ddl) {
            if let Some(old) = before.sequence(new.oid) {
                send_new_bounds(backend, &before, old, new)?;
            }
        }
        match ddl {
            Ddl::CreateTableAs { table, query } if !matches!(table.kind, TableKind::Materialized(_)) => {
                // A table with data has been sent before its rows.
                if query.is_none() && !table.exists {
                    capture_new_table(backend, table)?;
                }
                return Ok(());
            }
            Ddl::AlterTable { table, actions, .. } => {
                return computed::send_alter_table(backend, table, actions, replay, deadline).await;
            }
            _ => {}
        }
        let beside = |sql: &String| Replay { sql: sql.clone(), role: replay.role.clone(), ..Replay::default() };
        for statement in stand_ins.iter().flat_map(|stand_in| &stand_in.create) {
            beside(statement).send(backend, database)?;
        }
        replay.send(backend, database)?;
        for stand_in in &stand_ins {
            beside(&stand_in.drop).send(backend, database)?;
        }
        Ok(())
    }
}

/// Sends the definition of the table of CREATE TABLE AS. Its rows follow as inserts.
pub(crate) fn capture_new_table(backend: &mut Backend, new: &CreateTable) -> Result<(), SqlError> {
    let (catalog, database) = (backend.catalog(), backend.database.oid);
    if !publishes_ddl(&catalog)
        || is_local_schema(&catalog, new.schema)
        || matches!(new.kind, TableKind::Materialized(_))
    {
        return Ok(());
    }
    let Some(Relation::Table(table)) = catalog.relation(new.schema, &new.name) else {
        return Err(SqlError::internal("new table is missing from the catalog"));
    };
    // `create` would write only the options of the engine.
    let mut plain = (**table).clone();
    plain.clusters.clear();
    let option = |(name, value): (String, String)| {
        format!("{} = {}", name.split('.').map(quote_ident).collect::<Vec<_>>().join("."), quote_literal(&value))
    };
    let options: Vec<String> = plain.options.drain(..).map(option).collect();
    let mut sql = RemoteSchema { catalog: &catalog, cluster: "" }.create(&plain);
    sql.extend((!options.is_empty()).then(|| format!(" WITH ({})", options.join(", "))));
    let role = Some(current_user(&backend.settings, &backend.activity).to_owned());
    Replay { sql, role, ..Replay::default() }.send(backend, database)
}

fn altered_sequences(ddl: &Ddl) -> Vec<&Sequence> {
    let mut altered: Vec<&Sequence> = Vec::new();
    match ddl {
        Ddl::AlterSequence { sequence, .. } => altered.push(sequence),
        Ddl::AlterTable { actions, .. } => {
            for action in actions {
                match action {
                    AlterTable::SetIdentity { sequence, .. } => altered.push(sequence),
                    AlterTable::SetTypes { sequences, .. } => altered.extend(sequences),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    altered
}

/// Adds the session's role and settings to a statement.
fn in_session(settings: &Settings, activity: &SessionActivity, text: &StatementText<'_>) -> Replay {
    let names = SETTINGS.into_iter().map(str::to_owned).chain(text.settings_from_current());
    let role = Some(current_user(settings, activity).to_owned());
    let start = (REPLAYED_START_SETTING.to_owned(), settings.decoded().eval.transaction_start.to_string());
    let settings =
        names.filter_map(|name| settings.get(&name).ok().map(|value| (name, value))).chain([start]).collect();
    Replay { sql: text.edited(), role, settings }
}

/// Returns whether `SESSION_USER` in the statement is a role specification, and not an expression.
fn names_roles(ddl: &Ddl) -> bool {
    match ddl {
        Ddl::AlterTable { actions, .. } => actions.iter().all(|action| matches!(action, AlterTable::Owner(_))),
        _ => matches!(ddl, Ddl::HandOver { .. } | Ddl::Grant(_) | Ddl::GrantOnColumns(..) | Ddl::CreateSchema { .. }),
    }
}

/// On a subscriber, `SESSION_USER` would be the subscription's owner.
fn name_session_user(backend: &Backend, text: &mut StatementText<'_>) -> Result<(), SqlError> {
    let role = backend.resolve_role("session_user")?;
    let name = backend.shared_catalog().role_by_oid(role).map(|role| quote_ident(&role.name));
    text.replace_keyword("session_user", &name.unwrap_or_else(|| quote_ident(&backend.core.config.owner)));
    Ok(())
}
