//! Data definition commands, with one module for each command or part of one.
//!
//! The binder resolves names, validates definitions and generates missing names as PostgreSQL does. It does not change
//! the catalog: the result is a [`Ddl`] that the session executes. Expressions in definitions are bound without
//! constant folding and stored as text.

mod accepted;
mod alter;
mod collation;
mod columns;
mod comment;
mod constraints;
mod create;
pub(crate) mod domain;
mod exclusion;
mod extension;
mod generated;
mod grant;
mod identity;
mod index;
mod index_options;
mod keys;
mod like;
mod made_names;
mod maintenance;
mod remove;
mod retype;
mod routine;
mod sequence;
mod statistics;
mod storage;
mod thing;
mod tier;
mod trigger;
mod tuning;
mod user_types;
mod view;

pub(crate) use columns::serial_type;
pub(crate) use constraints::first_query;
pub(crate) use index::{no_default_class, no_such_class};

use cairn_sql_types::SqlError;

use super::Binder;
use crate::ddl::Ddl;
use crate::syntax::ddl::Ddl as Syntax;

impl Binder<'_> {
    pub(crate) fn ddl(&mut self, syntax: &Syntax) -> Result<Ddl, SqlError> {
        match syntax {
            Syntax::CreateTable(table) => Ok(Ddl::CreateTable(self.create_table(table)?)),
            Syntax::CreateTableAs { table, columns, query, with_data } => {
                self.create_table_as(table, columns, query, *with_data)
            }
            Syntax::CreateSchema { name, if_not_exists, owner } => {
                self.create_schema(name.as_ref(), *if_not_exists, owner.as_ref())
            }
            Syntax::CreateExtension { name, if_not_exists, schema } => {
                self.create_extension(name, *if_not_exists, schema.as_ref())
            }
            Syntax::DropExtensions { names, if_exists, cascade } => self.drop_extensions(names, *if_exists, *cascade),
            Syntax::CreateIndex(index) => self.create_index(index),
            Syntax::CreateStatistics(statistics) => self.create_statistics(statistics),
            Syntax::CreateTrigger(trigger) => self.create_trigger(trigger),
            Syntax::RenameTrigger { name, table, to } => self.rename_trigger(name, table, to),
            Syntax::AlterStatistics { name, if_exists, action } => self.alter_statistics(name, *if_exists, action),
            Syntax::CreateSequence { name, if_not_exists, temporary, options } => {
                self.create_sequence(name, *if_not_exists, *temporary, options)
            }
            Syntax::AlterSequence { name, if_exists, options } => self.alter_sequence(name, *if_exists, options),
            Syntax::CreateView(view) => self.create_view(view),
            Syntax::CreateMaterialized { table, columns, query, text, with_data } => {
                self.create_materialized(table, columns, query, *text, *with_data)
            }
            Syntax::Refresh { name, concurrently, with_data } => self.refresh(name, *concurrently, *with_data),
            Syntax::AlterTable { kind, name, if_exists, actions } => self.alter_table(*kind, name, *if_exists, actions),
            Syntax::SetSchema { kind, name, if_exists, to } => self.set_schema(*kind, name, *if_exists, to),
            Syntax::Rename { kind, name, if_exists, to } => self.rename(*kind, name, *if_exists, to),
            Syntax::Drop { kind, names, if_exists, cascade, concurrently } => {
                self.drop_objects(*kind, names, *if_exists, *cascade, *concurrently)
            }
            Syntax::AlterIndex { name, if_exists, action } => self.alter_index(name, *if_exists, action),
            Syntax::Reindex(reindex) => self.reindex(reindex),
            Syntax::Cluster { table, index } => self.cluster(table.as_ref(), index.as_ref()),
            Syntax::Truncate { tables, restart_identity, cascade } => {
                self.truncate(tables, *restart_identity, *cascade)
            }
            Syntax::DropThings { things, if_exists, cascade, tag } => {
                self.drop_things(things, *if_exists, *cascade, tag)
            }
            Syntax::Comment { on, text } => self.comment(on, text.as_deref()),
            Syntax::CreateRoutine(routine) => self.create_function(routine),
            Syntax::AlterRoutine { kind, name, args, action } => {
                self.alter_function(kind, name, args.as_deref(), action)
            }
            Syntax::Grant(grant) => self.grant(grant),
            Syntax::LargeObjectOwner(object, owner) => self.large_object_owner(*object, owner),
            Syntax::Type(statement) => self.type_statement(statement),
            Syntax::Collation(statement) => self.collation_statement(statement),
        }
    }
}
