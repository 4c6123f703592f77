//! ALTER TABLE. Subcommands are bound, and later executed, in the order of PostgreSQL's passes. Each sees the effects
//! of the earlier ones.

use std::sync::Arc;

use cairn_sql_catalog::inheritance;
use cairn_sql_catalog::schema::{Relation, Table, TableKey};
use cairn_sql_types::{SqlError, SqlState};

use super::alter_column_type::{add_type_change, finish_type_changes};
use super::alter_object::{alter_non_table, alter_schema};
use super::choose_name::UsedNames;
use super::column_options::{apply_column_option, is_in_replica_identity, replica_identity};
use super::columns::{bind_column_definition, bind_default_definition, null_default};
use super::constraints::{KeyColumn, Keys, ReferencingTable, bind_check_constraint, bind_foreign_key, key_columns};
use super::create_table::{bind_storage_parameters, check_column_count, resolve_engine};
use super::drop::{alter_tag, check_kind};
use super::exclusion::bind_exclusion_constraint;
use super::generated::{bind_generation_expression, drop_expression};
use super::grant::resolve_role;
use super::identity::{add_identity, drop_identity, set_identity};
use super::keys::{NewKey, bind_key, bind_key_using_index};
use super::maintenance::clusterable_index;
use super::partition::bind_partition_action;
use super::placement::{is_sharded_once_keyed, set_tier};
use super::trigger::set_triggers_enabled;
use crate::bind::defaults::domain_default;
use crate::bind::expr::is_system_column;
use crate::bind::namespace::{find_relation, missing_relation, system_catalog_denied};
use crate::bind::{Binder, error_at};
use crate::ddl::{AlterTable, Ddl, NewType};
use crate::partition::PartitionAction;
use crate::tree::RelId;
use cairn_sql_parser::ast::ddl::{
    AlterAction, ColumnDefinition, Constraint, ConstraintKind, ObjectKind, TriggerName, Tuning,
};
use cairn_sql_parser::ast::partition::PartitionAction as PartitionSyntax;
use cairn_sql_parser::ast::{Name, ObjectName};

/// The table's definition as the subcommands bound so far leave it.
pub(super) struct AlterTableState {
    pub(super) table: Arc<Table>,
    pub(super) columns: Vec<KeyColumn>,
    pub(super) not_null: Vec<bool>,
    pub(super) used_names: UsedNames,
    /// The table's keys, including those that the statement adds.
    pub(super) keys: Keys,
    /// The relation that represents the old row in the new values of ALTER COLUMN TYPE.
    pub(super) rel: RelId,
    pub(super) retyped: Vec<NewType>,
    /// The storage parameters.
    pub(super) options: Vec<(String, String)>,
}

impl AlterTableState {
    fn new(table: &Arc<Table>, rel: RelId) -> Self {
        Self {
            table: table.clone(),
            columns: table.columns.iter().map(KeyColumn::from).collect(),
            not_null: table.columns.iter().map(|column| column.not_null).collect(),
            used_names: UsedNames { constraints: constraint_names(table), ..UsedNames::default() },
            keys: Keys::of_table(table),
            rel,
            retyped: Vec::new(),
            options: table.options.clone(),
        }
    }

    /// Removes a constraint. Constraints added later can reuse its name and that of its index.
    fn without_constraint(&mut self, name: &str) {
        self.used_names.constraints.retain(|known| known != name);
        if matches!(&self.table.key, TableKey::Primary { name: own, .. } if **own == *name) {
            self.used_names.freed.push(name.to_owned());
            self.keys.all.retain(|key| !key.primary);
        }
        for index in self.table.indexes.iter().filter(|index| index.constraint.is_some() && *index.name == *name) {
            self.used_names.freed.push(name.to_owned());
            let columns = index.plain_columns().unwrap_or_default();
            self.keys.all.retain(|key| key.columns != columns || key.primary != index.primary);
        }
    }
}

pub(super) fn alter_table(
    binder: &mut Binder<'_>,
    kind: ObjectKind,
    name: &ObjectName,
    if_exists: bool,
    actions: &[AlterAction],
) -> Result<Ddl, SqlError> {
    let tag = alter_tag(kind);
    if kind == ObjectKind::Schema {
        return alter_schema(binder, name, actions);
    }
    let Some(relation) = find_relation(binder, name)?.cloned() else {
        if !if_exists {
            return Err(cairn_sql_parser::position::strip(missing_relation(name)));
        }
        let notice = format!("relation \"{}\" does not exist, skipping", name.last());
        let notice = cairn_sql_parser::Notice::new(SqlState::SUCCESSFUL_COMPLETION, notice);
        return Ok(Ddl::Nothing { notice, tag });
    };
    check_kind(&relation, kind, name)?;
    let table = match relation {
        Relation::Table(table) => table,
        Relation::System(relation) => return Err(system_catalog_denied(relation.name)),
        other => return alter_non_table(binder, &other, name, actions, tag),
    };
    if table.materialized().is_some()
        && let Some(action) = actions.iter().find(|action| !applies_to_materialized_view(action))
    {
        return Err(unsupported_action(action, name, "materialized views"));
    }
    binder.record_table_use(table.oid, true);
    if let Some(AlterAction::SetTier { tier, distribution }) =
        actions.iter().find(|action| matches!(action, AlterAction::SetTier { .. }))
    {
        return match actions.len() {
            1 if inheritance::is_in_hierarchy(binder.catalog, &table) => {
                Err(inheritance::remote_table_error(&table.name))
            }
            1 => set_tier(binder, &table, tier, distribution.as_ref()),
            _ => Err(SqlError::unsupported("combining SET TIER with other subcommands")),
        };
    }
    if actions.iter().any(|action| matches!(action, AlterAction::SetExpression { .. }))
        && actions.iter().any(|action| matches!(action, AlterAction::SetType { .. }))
    {
        return Err(SqlError::unsupported("combining SET EXPRESSION with a change of type"));
    }
    let rel = binder.new_rel();
    let mut altered = AlterTableState::new(&table, rel);
    // Sort the subcommands into passes: drops come first and constraints late, regardless of the written order.
    let mut passes: Vec<Vec<AlterAction>> = vec![Vec::new(); PASSES];
    for action in actions {
        super::typed_table::check_action(&table, action)?;
        passes[pass(action)].push(action.clone());
    }
    let mut bound = Vec::with_capacity(actions.len());
    for current in 0..PASSES {
        for action in std::mem::take(&mut passes[current]) {
            for more in bind_alter_action(binder, &mut altered, &action, &mut bound)? {
                passes[pass(&more)].push(more);
            }
        }
        if !altered.retyped.is_empty() {
            let retyped = finish_type_changes(binder, &mut altered)?;
            bound.push(retyped);
        }
    }
    let gets_key = |action: &AlterTable| match action {
        AlterTable::AddKeyUsing { primary: true, index, .. } => {
            table.indexes.iter().any(|own| own.oid == *index && own.include.is_empty())
        }
        action => matches!(action, AlterTable::AddPrimaryKey { .. }),
    };
    if bound.iter().any(gets_key) && is_sharded_once_keyed(binder, &table)? {
        bound.push(AlterTable::SpreadByKey);
    }
    if name.only && (table.is_partitioned() || inheritance::is_parent(binder.catalog, table.oid)) {
        let only = |action| match action {
            AlterTable::Partition(_) => action,
            _ if !table.is_partitioned() && !super::inheritance::recurses(&action) => action,
            other => AlterTable::Partition(PartitionAction::Only(Box::new(other))),
        };
        bound = bound.into_iter().map(only).collect();
    }
    Ok(Ddl::AlterTable { table, actions: bound, tag })
}

/// Binds a subcommand. Returns the subcommands that it implies, such as the constraints of a new column.
fn bind_alter_action(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    action: &AlterAction,
    bound: &mut Vec<AlterTable>,
) -> Result<Vec<AlterAction>, SqlError> {
    match action {
        AlterAction::AddColumn { column, if_not_exists } => {
            return add_column(binder, altered, column, *if_not_exists, bound);
        }
        AlterAction::DropColumn { name, if_exists, cascade } => {
            let column = match existing_column(altered, name) {
                Ok(column) => Some(column),
                Err(_) if *if_exists => {
                    let message = format!(
                        "column \"{}\" of relation \"{}\" does not exist, skipping",
                        name.text, altered.table.name
                    );
                    binder.notice(message);
                    None
                }
                Err(error) => return Err(error),
            };
            if let Some(column) = column {
                altered.columns[column].dropped = true;
                altered.keys.all.retain(|key| !key.columns.contains(&column));
            }
            bound.push(AlterTable::DropColumn { column, name: name.text.to_string(), cascade: *cascade });
        }
        AlterAction::RenameColumn { from, to } => {
            let column = column_to_rename(altered, from)?;
            check_new_column(altered, to)?;
            bound.push(AlterTable::RenameColumn { column, name: to.text.to_string() });
        }
        AlterAction::SetDefault { column, default } => {
            let index = existing_column(altered, column)?;
            if altered.table.columns.get(index).is_some_and(|column| column.identity.is_some()) {
                let message =
                    format!("column \"{}\" of relation \"{}\" is an identity column", column.text, altered.table.name);
                let error = SqlError::new(SqlState::SYNTAX_ERROR, message);
                return Err(match default {
                    Some(_) => error,
                    None => error.hint("Use ALTER TABLE ... ALTER COLUMN ... DROP IDENTITY instead."),
                });
            }
            if altered.columns[index].generated {
                let message =
                    format!("column \"{}\" of relation \"{}\" is a generated column", column.text, altered.table.name);
                let error = SqlError::new(SqlState::SYNTAX_ERROR, message);
                return Err(match default {
                    Some(_) => error,
                    None => error.hint("Use ALTER TABLE ... ALTER COLUMN ... DROP EXPRESSION instead."),
                });
            }
            let text = match default {
                Some(value) => bind_default_definition(binder, value, altered.columns[index].ty, &column.text)
                    .map_err(cairn_sql_parser::position::strip)?
                    .0
                    .or_else(|| null_default(altered.table.columns.get(index).and_then(|column| column.domain))),
                None => None,
            };
            bound.push(AlterTable::SetDefault { column: index, default: text });
        }
        AlterAction::SetNotNull { column, not_null } => set_not_null(altered, column, *not_null, bound)?,
        AlterAction::AddConstraint(constraint) => add_constraint(binder, altered, constraint, bound)?,
        AlterAction::DropConstraint { name, if_exists, cascade } => {
            let known = altered.used_names.constraints.iter().any(|known| **known == *name.text);
            if !known && !if_exists {
                return Err(missing_constraint(&altered.table, name));
            }
            altered.without_constraint(&name.text);
            if !known {
                let message = format!(
                    "constraint \"{}\" of relation \"{}\" does not exist, skipping",
                    name.text, altered.table.name
                );
                binder.notice(message);
            }
            bound.push(AlterTable::DropConstraint {
                name: name.text.to_string(),
                if_exists: *if_exists,
                cascade: *cascade,
            });
        }
        AlterAction::AlterConstraint { name, deferral } => {
            if !altered.table.foreign_keys.iter().any(|key| *key.name == *name.text) {
                return Err(wrong_constraint_kind(altered, name, "a foreign key constraint"));
            }
            bound.push(AlterTable::AlterConstraint { name: name.text.to_string(), deferral: *deferral });
        }
        AlterAction::ValidateConstraint { name } => {
            let has = |own: &str| *own == *name.text;
            let added = bound.iter().any(|action| match action {
                AlterTable::AddCheck(check) => has(&check.name),
                AlterTable::AddForeignKey(key) => has(&key.name),
                _ => false,
            });
            let known = altered.table.foreign_keys.iter().any(|key| has(&key.name))
                || altered.table.checks.iter().any(|check| has(&check.name));
            if !known && !added {
                return Err(wrong_constraint_kind(altered, name, "a foreign key or check constraint"));
            }
            bound.push(AlterTable::ValidateConstraint { name: name.text.to_string() });
        }
        AlterAction::OfType(name) => bound.push(super::typed_table::set_type(binder, &altered.table, name.as_ref())?),
        AlterAction::ClusterOn(index) => {
            let index = index.as_ref().map(|index| clusterable_index(&altered.table, index));
            bound.push(AlterTable::ClusterOn(index.transpose()?));
        }
        AlterAction::RenameConstraint { from, to } => {
            if !altered.used_names.constraints.iter().any(|known| **known == *from.text) {
                let message =
                    format!("constraint \"{}\" for table \"{}\" does not exist", from.text, altered.table.name);
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
            if altered.used_names.constraints.iter().any(|known| **known == *to.text) {
                let message =
                    format!("constraint \"{}\" for relation \"{}\" already exists", to.text, altered.table.name);
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
            bound.push(AlterTable::RenameConstraint { from: from.text.to_string(), to: to.text.to_string() });
        }
        AlterAction::SetType { column, ty, collation, using } => {
            add_type_change(binder, altered, column, ty, collation.as_ref(), using.as_ref())?;
        }
        AlterAction::AddIdentity { column, always, options } => {
            bound.push(add_identity(binder, altered, column, *always, options)?);
        }
        AlterAction::SetIdentity { column, always, options } => {
            bound.push(set_identity(binder, altered, column, *always, options)?);
        }
        AlterAction::DropIdentity { column, if_exists } => {
            bound.extend(drop_identity(binder, altered, column, *if_exists)?);
        }
        AlterAction::SetExpression { column, expression } => {
            bound.push(super::generated::set_expression(binder, altered, column, expression)?);
        }
        AlterAction::DropExpression { column, if_exists } => {
            bound.extend(drop_expression(binder, altered, column, *if_exists)?);
        }
        AlterAction::Owner(name) => bound.push(AlterTable::Owner(resolve_role(binder, name)?)),
        AlterAction::Partition(name, action) => {
            bound.push(bind_partition_action(binder, &altered.table, name, action)?)
        }
        AlterAction::SetOptions(options) => {
            let notices = binder.notices.len();
            let new = bind_storage_parameters(binder, options, true)?;
            binder.notices.truncate(notices);
            altered.options.retain(|(name, _)| !new.iter().any(|(changed, _)| changed == name));
            altered.options.extend(new);
            bound.push(AlterTable::SetOptions(altered.options.clone()));
        }
        AlterAction::ResetOptions(names) => {
            let known = names.iter().map(|name| (name.clone(), None)).collect::<Vec<_>>();
            let notices = binder.notices.len();
            let gone = bind_storage_parameters(binder, &known, false)?;
            binder.notices.truncate(notices);
            altered.options.retain(|(name, _)| !gone.iter().any(|(reset, _)| reset == name));
            bound.push(AlterTable::SetOptions(altered.options.clone()));
        }
        AlterAction::SetLogged(logged) => {
            if altered.table.is_temporary() {
                let message =
                    format!("cannot change logged status of table \"{}\" because it is temporary", altered.table.name);
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            bound.push(AlterTable::SetLogged(*logged));
        }
        AlterAction::SetEngine(name) => {
            if bound.iter().any(|action| matches!(action, AlterTable::SetEngine(_))) {
                let message = "cannot have multiple SET ACCESS METHOD subcommands";
                return Err(error_at(SqlState::SYNTAX_ERROR, message, name.pos));
            }
            bound.push(AlterTable::SetEngine(resolve_engine(binder, Some(name))?));
        }
        AlterAction::SetTier { .. } => return Err(SqlError::internal("unexpected SET TIER among other subcommands")),
        AlterAction::SetTrigger(letter, which) => {
            if matches!(which, TriggerName::All) {
                bound.push(AlterTable::SetReferences(*letter != 'D'));
            }
            let triggers = set_triggers_enabled(&altered.table, bound, which, *letter)?;
            bound.push(AlterTable::SetTriggers(triggers));
        }
        AlterAction::RowSecurity(switch) => bound.push(super::policy::switch_row_security(&altered.table, *switch)?),
        AlterAction::ReplicaIdentity(identity) => {
            bound.push(AlterTable::SetReplicaIdentity(replica_identity(altered, identity)?));
        }
        AlterAction::TuneColumn(name, tuning) => {
            let column = existing_column(altered, name)?;
            let known = altered.columns[column].clone();
            let notes = apply_column_option(binder, known.notes, known.ty.id, tuning)?;
            altered.columns[column].notes = notes.clone();
            bound.push(AlterTable::TuneColumn { column, notes });
        }
        AlterAction::Nothing => {}
    }
    Ok(Vec::new())
}

/// Returns the error for a constraint that does not exist or is not of the `wanted` kind.
fn wrong_constraint_kind(altered: &AlterTableState, name: &Name, wanted: &str) -> SqlError {
    if !altered.used_names.constraints.iter().any(|known| **known == *name.text) {
        return missing_constraint(&altered.table, name);
    }
    let message = format!("constraint \"{}\" of relation \"{}\" is not {wanted}", name.text, altered.table.name);
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
}

/// Resolves the columns of a new key. As in PostgreSQL, errors carry no position.
fn alter_key_columns(altered: &AlterTableState, names: &[Name], what: &str) -> Result<Vec<usize>, SqlError> {
    for name in names.iter().filter(|_| what == "primary key") {
        existing_column(altered, name)?;
    }
    key_columns(&altered.columns, names, what, 0).map_err(cairn_sql_parser::position::strip)
}

fn add_column(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    definition: &ColumnDefinition,
    if_not_exists: bool,
    bound: &mut Vec<AlterTable>,
) -> Result<Vec<AlterAction>, SqlError> {
    let exists = altered.columns.iter().any(|column| !column.dropped && *column.name == *definition.name.text);
    if exists && !if_not_exists {
        let message =
            format!("column \"{}\" of relation \"{}\" already exists", definition.name.text, altered.table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }
    let table = altered.table.clone();
    let (mut column, constraints) =
        bind_column_definition(binder, table.schema, &table.name, definition, &mut altered.used_names)?;
    if exists {
        let message =
            format!("column \"{}\" of relation \"{}\" already exists, skipping", definition.name.text, table.name);
        binder.notices.push(cairn_sql_parser::Notice::new(SqlState::DUPLICATE_COLUMN, message));
    } else {
        altered.columns.push(KeyColumn::from(&column));
        altered.not_null.push(column.not_null);
        check_column_count(altered.columns.len())?;
        bind_generation_expression(binder, &table.name, &altered.columns, definition, &mut column)
            .map_err(cairn_sql_parser::position::strip)?;
    }
    if column.default.is_none() && column.identity.is_none() && !column.generated {
        column.default_expr = domain_default(binder, column.domain, column.ty, &column.name)?;
    }
    bound.push(AlterTable::AddColumn { column, exists });
    if exists {
        return Ok(Vec::new());
    }
    Ok(constraints.into_iter().map(AlterAction::AddConstraint).collect())
}

fn set_not_null(
    altered: &mut AlterTableState,
    column: &Name,
    not_null: bool,
    bound: &mut Vec<AlterTable>,
) -> Result<(), SqlError> {
    let index = existing_column(altered, column)?;
    if !not_null {
        // An earlier subcommand may have dropped the primary key.
        if altered.keys.all.iter().any(|key| key.primary && key.columns.contains(&index)) {
            let message = format!("column \"{}\" is in a primary key", column.text);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        if is_in_replica_identity(&altered.table, index) {
            let message = format!("column \"{}\" is in index used as replica identity", column.text);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let is_dropped = bound.iter().any(|own| matches!(own, AlterTable::DropIdentity { column } if *column == index));
        if !is_dropped && altered.table.columns.get(index).is_some_and(|column| column.identity.is_some()) {
            let message =
                format!("column \"{}\" of relation \"{}\" is an identity column", column.text, altered.table.name);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    }
    altered.not_null[index] = not_null;
    bound.push(AlterTable::SetNotNull { column: index, not_null });
    Ok(())
}

fn add_constraint(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    constraint: &Constraint,
    bound: &mut Vec<AlterTable>,
) -> Result<(), SqlError> {
    let table = altered.table.clone();
    let is_key = matches!(
        constraint.kind,
        ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) | ConstraintKind::Exclude(_)
    );
    // A conflict between the names of two keys is reported for their indexes.
    let needs_check = |name: &&Name| {
        !is_key
            || table.checks.iter().any(|own| *own.name == *name.text)
            || table.foreign_keys.iter().any(|own| *own.name == *name.text)
    };
    if let Some(name) = constraint.name.as_ref().filter(needs_check) {
        let merges = matches!(constraint.kind, ConstraintKind::Check(_))
            && !inheritance::check_origin(binder.catalog, &table, &name.text).1;
        if !merges && altered.used_names.constraints.iter().any(|known| **known == *name.text) {
            let message = format!("constraint \"{}\" for relation \"{}\" already exists", name.text, table.name);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        altered.used_names.constraints.push(name.text.to_string());
    }
    match &constraint.kind {
        ConstraintKind::PrimaryKey(names) => {
            let is_adopted = |action: &AlterTable| matches!(action, AlterTable::AddKeyUsing { primary: true, .. });
            if altered.keys.all.iter().any(|key| key.primary) || bound.iter().any(is_adopted) {
                let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            if let Some(index) = &constraint.options.index {
                return bind_key_using_index(binder, &table, index, constraint, bound);
            }
            let key = alter_key_columns(altered, names, "primary key")?;
            add_key(binder, altered, key, constraint, bound)?;
        }
        ConstraintKind::Unique(names) => {
            if let Some(index) = &constraint.options.index {
                return bind_key_using_index(binder, &table, index, constraint, bound);
            }
            let key = alter_key_columns(altered, names, "unique")?;
            add_key(binder, altered, key, constraint, bound)?;
        }
        ConstraintKind::Exclude(exclude) => {
            let columns = altered.columns.clone();
            let own = (table.schema, &*table.name);
            let index = bind_exclusion_constraint(binder, own, &columns, constraint, exclude, &mut altered.used_names);
            bound.push(AlterTable::AddUnique(index.map_err(cairn_sql_parser::position::strip)?));
        }
        ConstraintKind::Check(expr) => {
            let columns = altered.columns.clone();
            let check = bind_check_constraint(
                binder,
                table.schema,
                &table.name,
                &columns,
                constraint,
                expr,
                &mut altered.used_names,
            );
            bound.push(AlterTable::AddCheck(check.map_err(cairn_sql_parser::position::strip)?));
        }
        ConstraintKind::Foreign(foreign) => {
            let columns = altered.columns.clone();
            let own = ReferencingTable {
                oid: Some(table.oid),
                schema: table.schema,
                name: &table.name,
                keys: altered.keys.clone(),
            };
            let key = bind_foreign_key(binder, &own, &columns, constraint, foreign, &mut altered.used_names)?;
            bound.push(AlterTable::AddForeignKey(key));
        }
        _ => return Err(SqlError::internal("unexpected column constraint among table constraints")),
    }
    Ok(())
}

/// Adds a PRIMARY KEY or UNIQUE constraint on the columns in `key`.
fn add_key(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    key: Vec<usize>,
    constraint: &Constraint,
    bound: &mut Vec<AlterTable>,
) -> Result<(), SqlError> {
    let table = altered.table.clone();
    let columns = altered.columns.clone();
    match bind_key(binder, (table.schema, &table.name), &columns, key, constraint, &mut altered.used_names)? {
        NewKey::Clustered(name, columns) => {
            altered.keys.add_primary(columns.clone());
            columns.iter().for_each(|column| altered.not_null[*column] = true);
            bound.push(AlterTable::AddPrimaryKey { name, columns });
        }
        NewKey::Index(index) => {
            if index.primary {
                for column in index.plain_columns().unwrap_or_default() {
                    altered.not_null[column] = true;
                    bound.push(AlterTable::SetNotNull { column, not_null: true });
                }
            }
            altered.keys.add(&index);
            bound.push(AlterTable::AddUnique(index));
        }
    }
    Ok(())
}

/// Returns the name of a subcommand in error messages.
fn action_name(action: &AlterAction) -> &'static str {
    match action {
        AlterAction::AddColumn { .. } => "ADD COLUMN",
        AlterAction::DropColumn { .. } => "DROP COLUMN",
        AlterAction::RenameColumn { .. } => "RENAME COLUMN",
        AlterAction::SetDefault { .. } => "ALTER COLUMN ... SET DEFAULT",
        AlterAction::SetNotNull { not_null: true, .. } => "ALTER COLUMN ... SET NOT NULL",
        AlterAction::SetNotNull { .. } => "ALTER COLUMN ... DROP NOT NULL",
        AlterAction::AddConstraint(_) => "ADD CONSTRAINT",
        AlterAction::DropConstraint { .. } => "DROP CONSTRAINT",
        AlterAction::RenameConstraint { .. } => "RENAME CONSTRAINT",
        AlterAction::SetType { .. } => "ALTER COLUMN ... SET DATA TYPE",
        AlterAction::AddIdentity { .. } => "ALTER COLUMN ... ADD IDENTITY",
        AlterAction::SetIdentity { .. } => "ALTER COLUMN ... SET",
        AlterAction::DropIdentity { .. } => "ALTER COLUMN ... DROP IDENTITY",
        AlterAction::SetExpression { .. } => "ALTER COLUMN ... SET EXPRESSION",
        AlterAction::DropExpression { .. } => "ALTER COLUMN ... DROP EXPRESSION",
        AlterAction::Owner(_) => "OWNER TO",
        AlterAction::Partition(_, PartitionSyntax::Attach(_)) => "ATTACH PARTITION",
        AlterAction::Partition(_, PartitionSyntax::Inherit(true)) => "INHERIT",
        AlterAction::Partition(_, PartitionSyntax::Inherit(false)) => "NO INHERIT",
        AlterAction::Partition(..) => "DETACH PARTITION",
        AlterAction::SetOptions(_) => "SET",
        AlterAction::ResetOptions(_) => "RESET",
        AlterAction::SetEngine(_) => "SET ACCESS METHOD",
        AlterAction::SetTier { .. } => "SET TIER",
        AlterAction::SetLogged(true) => "SET LOGGED",
        AlterAction::SetLogged(false) => "SET UNLOGGED",
        AlterAction::SetTrigger('D', which) => match which {
            TriggerName::All => "DISABLE TRIGGER ALL",
            TriggerName::Users => "DISABLE TRIGGER USER",
            TriggerName::One(_) => "DISABLE TRIGGER",
        },
        AlterAction::SetTrigger(_, which) => match which {
            TriggerName::All => "ENABLE TRIGGER ALL",
            TriggerName::Users => "ENABLE TRIGGER USER",
            TriggerName::One(_) => "ENABLE TRIGGER",
        },
        AlterAction::ReplicaIdentity(_) => "REPLICA IDENTITY",
        AlterAction::RowSecurity(switch) => switch.action_name(),
        AlterAction::TuneColumn(_, tuning) => match tuning {
            Tuning::Statistics(_) => "ALTER COLUMN ... SET STATISTICS",
            Tuning::Storage(_) => "ALTER COLUMN ... SET STORAGE",
            Tuning::Compression(_) => "ALTER COLUMN ... SET COMPRESSION",
            Tuning::Set(_) => "ALTER COLUMN ... SET",
            Tuning::Reset(_) => "ALTER COLUMN ... RESET",
        },
        AlterAction::Nothing => "SET WITHOUT CLUSTER",
        AlterAction::AlterConstraint { .. } => "ALTER CONSTRAINT",
        AlterAction::ValidateConstraint { .. } => "VALIDATE CONSTRAINT",
        AlterAction::OfType(Some(_)) => "OF",
        AlterAction::OfType(None) => "NOT OF",
        AlterAction::ClusterOn(Some(_)) => "CLUSTER ON",
        AlterAction::ClusterOn(None) => "SET WITHOUT CLUSTER",
    }
}

/// The number of passes over the subcommands (`AT_PASS_...` in PostgreSQL's `tablecmds.c`).
const PASSES: usize = 11;

fn pass(action: &AlterAction) -> usize {
    match action {
        AlterAction::DropColumn { .. }
        | AlterAction::DropConstraint { .. }
        | AlterAction::SetDefault { default: None, .. }
        | AlterAction::SetNotNull { not_null: false, .. }
        | AlterAction::DropIdentity { .. }
        | AlterAction::DropExpression { .. } => 0,
        AlterAction::SetType { .. } | AlterAction::SetExpression { .. } => 1,
        AlterAction::AddColumn { .. } => 4,
        AlterAction::SetNotNull { .. } | AlterAction::SetIdentity { .. } => 6,
        AlterAction::AddConstraint(constraint) => match constraint.kind {
            ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) => 7,
            _ => 9,
        },
        AlterAction::SetDefault { .. } | AlterAction::AddIdentity { .. } => 9,
        _ => 10,
    }
}

/// Returns whether a subcommand is allowed on a materialized view.
fn applies_to_materialized_view(action: &AlterAction) -> bool {
    matches!(
        action,
        AlterAction::RenameColumn { .. }
            | AlterAction::Owner(_)
            | AlterAction::SetOptions(_)
            | AlterAction::ResetOptions(_)
            | AlterAction::ClusterOn(_)
            | AlterAction::ReplicaIdentity(_)
            | AlterAction::TuneColumn(..)
            | AlterAction::SetEngine(_)
            | AlterAction::Nothing
    )
}

/// Returns 42809 `ALTER action ... cannot be performed on relation "v"`.
pub(super) fn unsupported_action(action: &AlterAction, name: &ObjectName, kind: &str) -> SqlError {
    let action = action_name(action);
    let message = format!("ALTER action {action} cannot be performed on relation \"{}\"", name.last());
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).detail(format!("This operation is not supported for {kind}."))
}

/// Returns the names of a table's constraints.
fn constraint_names(table: &Table) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    if let TableKey::Primary { name, .. } = &table.key {
        names.push(name.to_string());
    }
    names.extend(table.indexes.iter().filter(|index| index.constraint.is_some()).map(|index| index.name.to_string()));
    names.extend(table.checks.iter().map(|check| check.name.to_string()));
    names.extend(table.foreign_keys.iter().map(|key| key.name.to_string()));
    names
}

pub(super) fn existing_column(altered: &AlterTableState, name: &Name) -> Result<usize, SqlError> {
    if is_system_column(&name.text) {
        return Err(SqlError::unsupported_message(format!("cannot alter system column \"{}\"", name.text)));
    }
    let found = altered.columns.iter().position(|column| !column.dropped && *column.name == *name.text);
    found.ok_or_else(|| {
        let message = format!("column \"{}\" of relation \"{}\" does not exist", name.text, altered.table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

fn column_to_rename(altered: &AlterTableState, name: &Name) -> Result<usize, SqlError> {
    let found = altered.columns.iter().position(|column| !column.dropped && *column.name == *name.text);
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{}\" does not exist", name.text)))
}

fn check_new_column(altered: &AlterTableState, name: &Name) -> Result<(), SqlError> {
    if altered.columns.iter().any(|column| !column.dropped && *column.name == *name.text) {
        let message = format!("column \"{}\" of relation \"{}\" already exists", name.text, altered.table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }
    if is_system_column(&name.text) {
        let message = format!("column name \"{}\" conflicts with a system column name", name.text);
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }
    Ok(())
}

fn missing_constraint(table: &Table, name: &Name) -> SqlError {
    let message = format!("constraint \"{}\" of relation \"{}\" does not exist", name.text, table.name);
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}
