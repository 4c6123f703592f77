//! The row-processing tasks that schema changes schedule.

use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::schema::{Check, Column, ForeignKey, Index, Table};
use cairn_sql_types::Datum;

use super::domain::check_domain;
use super::rewrite::{NewValues, fill_generated, retype_rows};
use super::{
    DataContext, ScanPosition, Step, check_empty, check_foreign_key, check_not_null, check_partition, check_rows,
    copy_space, fill_column, fill_index, insert_rows, move_rows,
};
use crate::api::Stop;

/// Work on all rows of a table, executed in steps after the catalog has been changed. A task holds the table
/// definitions as of the subcommand that scheduled it.
#[derive(Debug)]
pub enum Task {
    /// CREATE INDEX: inserts an entry for every row. A duplicate raises 23505.
    FillIndex {
        /// The indexed table.
        table: Arc<Table>,
        /// The index to build.
        index: Arc<Index>,
    },
    /// ADD or DROP PRIMARY KEY: copies the rows under their new keys. May raise 23505 or 23502.
    MoveRows {
        /// The table before the change.
        old: Arc<Table>,
        /// The table after the change, with new spaces.
        new: Arc<Table>,
        /// The old spaces, dropped after the copy.
        spaces: Vec<SpaceId>,
    },
    /// ADD COLUMN with a volatile default.
    FillColumn {
        /// The table with the new column.
        table: Arc<Table>,
        /// The space of the old rows, dropped after the copy.
        from: SpaceId,
        /// The position of the new column.
        position: usize,
        /// The default expression.
        default: Box<Expr>,
    },
    /// ALTER COLUMN TYPE: rewrites the rows with converted values.
    RetypeRows {
        /// The table before the change.
        old: Arc<Table>,
        /// The table after the change, with new spaces.
        new: Arc<Table>,
        /// The conversions.
        changes: NewValues,
        /// The old spaces, dropped after the rewrite.
        spaces: Vec<SpaceId>,
    },
    /// ADD COLUMN ... GENERATED: computes the column in every row.
    FillGenerated {
        /// The table with the new column.
        table: Arc<Table>,
        /// The space of the old rows, dropped after the rewrite.
        from: SpaceId,
        /// The generation expressions.
        values: NewValues,
    },
    /// SET NOT NULL: raises 23502 if the column contains a NULL.
    CheckNotNull {
        /// The table.
        table: Arc<Table>,
        /// The position of the column.
        column: usize,
    },
    /// ADD COLUMN ... NOT NULL without a default: raises 23502 unless the table is empty.
    CheckEmpty {
        /// The table.
        table: Arc<Table>,
        /// The new column.
        column: Box<Column>,
    },
    /// ADD CHECK: raises 23514 if a row violates the constraint.
    Check {
        /// The table.
        table: Arc<Table>,
        /// The constraint.
        check: Check,
    },
    /// Validates a column against a new or changed domain. May raise 23514 or 23502.
    CheckDomain {
        /// The table.
        table: Arc<Table>,
        /// The position of the column.
        column: usize,
        /// Whether to use the error messages of ALTER DOMAIN.
        altered: bool,
    },
    /// ADD FOREIGN KEY: raises 23503 if a row has no referenced row. The referenced keys are guarded against changes
    /// until the transaction ends.
    CheckForeignKey {
        /// The referencing table.
        table: Arc<Table>,
        /// The constraint.
        key: ForeignKey,
    },
    /// ATTACH PARTITION: raises 23514 if a row of a leaf partition belongs to another one.
    CheckPartition {
        /// The partition.
        table: Arc<Table>,
        /// Whether it is in the default partition, which a new sibling narrows.
        is_default: bool,
    },
    /// CREATE DATABASE ... TEMPLATE: copies a space unchanged.
    CopySpace {
        /// The source space.
        from: SpaceId,
        /// The new space.
        to: SpaceId,
    },
    /// CREATE TABLE AS: inserts rows into a table without a primary key or indexes.
    InsertRows {
        /// The new table.
        table: Arc<Table>,
        /// The rows, with one value per column.
        rows: Arc<Vec<Vec<Datum>>>,
    },
}

impl Task {
    /// Returns the table that the task scans, all of whose rows it must see.
    pub fn source(&self) -> Option<&Table> {
        match self {
            Task::MoveRows { old, .. } | Task::RetypeRows { old, .. } => Some(old),
            Task::FillIndex { table, .. }
            | Task::FillColumn { table, .. }
            | Task::FillGenerated { table, .. }
            | Task::CheckNotNull { table, .. }
            | Task::CheckEmpty { table, .. }
            | Task::Check { table, .. }
            | Task::CheckDomain { table, .. }
            | Task::CheckPartition { table, .. }
            | Task::CheckForeignKey { table, .. } => Some(table),
            Task::CopySpace { .. } | Task::InsertRows { .. } => None,
        }
    }

    /// Runs the next step. After a [`Stop`] other than an error, the caller rolls back the step's writes and repeats
    /// it.
    pub fn step(&self, data: &mut DataContext<'_>, place: &mut ScanPosition) -> Result<Step, Stop> {
        match self {
            Task::FillIndex { table, index } => fill_index(data, table, index, place),
            Task::MoveRows { old, new, spaces } => {
                let step = move_rows(data, old, new, place)?;
                data.leave(spaces, step)
            }
            Task::RetypeRows { old, new, changes, spaces } => {
                let step = retype_rows(data, old, new, changes, place)?;
                data.leave(spaces, step)
            }
            Task::FillGenerated { table, from, values } => {
                let step = fill_generated(data, table, *from, values, place)?;
                data.leave(&[*from], step)
            }
            Task::FillColumn { table, from, position, default } => {
                let step = fill_column(data, table, *from, (*position, default), place)?;
                data.leave(&[*from], step)
            }
            Task::CheckNotNull { table, column } => check_not_null(data, table, *column, place),
            Task::CheckEmpty { table, column } => check_empty(data, table, column, place),
            Task::Check { table, check } => check_rows(data, table, check, place),
            Task::CheckDomain { table, column, altered } => check_domain(data, table, *column, *altered, place),
            Task::CheckForeignKey { table, key } => check_foreign_key(data, table, key, place),
            Task::CheckPartition { table, is_default } => check_partition(data, table, *is_default, place),
            Task::CopySpace { from, to } => copy_space(data, *from, *to, place),
            Task::InsertRows { table, rows } => insert_rows(data, table, rows, place),
        }
    }
}
