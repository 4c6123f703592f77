//! ALTER TABLE. Subcommands are bound, and later executed, in the order of PostgreSQL's passes. Each sees the effects
//! of the earlier ones.

use cairn_sql_catalog::inheritance;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_types::{SqlError, SqlState};

use super::alter_column_type::{add_type_change, finish_type_changes};
use super::alter_object::{alter_non_table, alter_schema};
use super::alter_state::AlterTableState;
use super::column_options::{apply_column_option, replica_identity};
use super::columns::{bind_column_definition, bind_default_definition, null_default};
use super::constraints::{KeyColumn, Keys, ReferencingTable, bind_check_constraint, bind_foreign_key, key_columns};
use super::create_table::{bind_storage_parameters, check_column_count, resolve_engine};
use super::drop::{alter_tag, check_kind};
use super::exclusion::bind_exclusion_constraint;
use super::generated::{bind_generation_expression, drop_expression, is_virtual_storage, make_virtual};
use super::grant::resolve_role;
use super::identity::{add_identity, drop_identity, set_identity};
use super::keys::{NewKey, bind_key, bind_key_using_index};
use super::maintenance::clusterable_index;
use super::not_null::{self, set_not_null};
use super::partition::bind_partition_action;
use super::placement::{is_sharded_once_keyed, set_tier};
use super::trigger::set_triggers_enabled;
use crate::bind::defaults::domain_default;
use crate::bind::expr::is_system_column;
use crate::bind::namespace::{find_relation, missing_relation, system_catalog_denied};
use crate::bind::{Binder, error_at};
use crate::ddl::{AlterTable, Ddl};
use crate::partition::PartitionAction;
use cairn_sql_parser::ast::ddl::{
    AlterAction, ColumnDefinition, Constraint, ConstraintKind, ObjectKind, TriggerName, Tuning,
};
use cairn_sql_parser::ast::partition::PartitionAction as PartitionSyntax;
use cairn_sql_parser::ast::{Name, ObjectName};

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
        match action {
            // As in PostgreSQL, a conversion is bound before all passes, so it can read a column that they drop.
            AlterAction::SetType { column, ty, collation, using } => {
                add_type_change(binder, &mut altered, column, ty, collation.as_ref(), using.as_ref())?;
            }
            _ => passes[pass(action) as usize].push(action.clone()),
        }
    }
    let mut bound = Vec::with_capacity(actions.len());
    for current in 0..PASSES {
        for action in std::mem::take(&mut passes[current]) {
            let applied = bound.len();
            for more in bind_alter_action(binder, &mut altered, &action, &mut bound)? {
                passes[constraint_pass(&more) as usize].push(AlterAction::AddConstraint(more));
            }
            for (position, action) in bound.iter().enumerate().skip(applied) {
                altered.apply(binder.catalog, position, action);
            }
        }
        if current == Pass::ChangeType as usize && !altered.retyped.is_empty() {
            finish_type_changes(binder, &mut altered, &mut bound)?;
        }
        if current == Pass::AddColumn as usize {
            // The constraints of new columns come before these within each pass, which decides their generated names.
            for action in std::mem::take(&mut passes[Pass::SortConstraints as usize]) {
                if let AlterAction::AddConstraint(constraint) = &action {
                    passes[constraint_pass(constraint) as usize].push(action);
                }
            }
        }
    }
    let gets_key = |action: &AlterTable| match action {
        AlterTable::AddKeyUsing { primary: true, index, .. } => {
            table.indexes.iter().any(|own| own.oid == *index && own.can_be_row_key())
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

/// Binds a subcommand. Returns the constraints of a new column.
fn bind_alter_action(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    action: &AlterAction,
    bound: &mut Vec<AlterTable>,
) -> Result<Vec<Constraint>, SqlError> {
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
            bound.push(AlterTable::DropColumn { column, name: name.text.to_string(), cascade: *cascade });
        }
        AlterAction::RenameColumn { from, to } => {
            let column = column_to_rename(altered, from)?;
            check_new_column(altered, to)?;
            bound.push(AlterTable::RenameColumn { column, name: to.text.to_string() });
        }
        AlterAction::SetDefault { column, default } => {
            let index = existing_column(altered, column)?;
            let definition = &altered.table.columns[index];
            if definition.identity.is_some() {
                let message =
                    format!("column \"{}\" of relation \"{}\" is an identity column", column.text, altered.table.name);
                let error = SqlError::new(SqlState::SYNTAX_ERROR, message);
                return Err(match default {
                    Some(_) => error,
                    None => error.hint("Use ALTER TABLE ... ALTER COLUMN ... DROP IDENTITY instead."),
                });
            }
            if definition.generated {
                let message =
                    format!("column \"{}\" of relation \"{}\" is a generated column", column.text, altered.table.name);
                let error = SqlError::new(SqlState::SYNTAX_ERROR, message);
                return Err(match default {
                    Some(_) => error,
                    None => error.hint("Use ALTER TABLE ... ALTER COLUMN ... DROP EXPRESSION instead."),
                });
            }
            let text = match default {
                Some(value) => bind_default_definition(binder, value, definition.ty, &column.text)
                    .map_err(cairn_sql_parser::position::strip)?
                    .0
                    .or_else(|| null_default(definition.domain)),
                None => None,
            };
            bound.push(AlterTable::SetDefault { column: index, default: text });
        }
        AlterAction::SetNotNull { column, not_null } => set_not_null(altered, column, *not_null, bound)?,
        AlterAction::AddConstraint(constraint) => add_constraint(binder, altered, constraint, bound)?,
        AlterAction::DropConstraint { name, if_exists, cascade } => {
            if let Some(column) = not_null::find(altered, &name.text, !if_exists) {
                return not_null::drop_not_null(&altered.table, column, bound).map(|()| Vec::new());
            }
            let known = altered.has_constraint(&name.text);
            if !known && !if_exists {
                return Err(missing_constraint(&altered.table, name));
            }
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
            let known = altered.table.foreign_keys.iter().any(|key| has(&key.name))
                || altered.table.checks.iter().any(|check| has(&check.name));
            if !known {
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
            let not_null = not_null::find(altered, &from.text, true);
            if !altered.has_constraint(&from.text) && not_null.is_none() {
                let message =
                    format!("constraint \"{}\" for table \"{}\" does not exist", from.text, altered.table.name);
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
            if altered.has_constraint(&to.text) {
                let message =
                    format!("constraint \"{}\" for relation \"{}\" already exists", to.text, altered.table.name);
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
            bound.push(match not_null {
                Some(column) => not_null::set_name(&altered.table, column, Some(&to.text)),
                None => AlterTable::RenameConstraint { from: from.text.to_string(), to: to.text.to_string() },
            });
        }
        AlterAction::SetType { .. } => return Err(SqlError::internal("unexpected change of type in a pass")),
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
            bound.push(drop_expression(binder, altered, column, *if_exists)?);
        }
        AlterAction::Owner(name) => bound.push(AlterTable::Owner(resolve_role(binder, name)?)),
        AlterAction::Partition(name, action) => {
            bound.push(bind_partition_action(binder, &altered.table, name, action)?)
        }
        AlterAction::SetOptions(options) => {
            let notices = binder.notices.len();
            let new = bind_storage_parameters(binder, options, true)?;
            binder.notices.truncate(notices);
            let mut options = altered.table.options.clone();
            options.retain(|(name, _)| !new.iter().any(|(changed, _)| changed == name));
            options.extend(new);
            bound.push(AlterTable::SetOptions(options));
        }
        AlterAction::ResetOptions(names) => {
            let known = names.iter().map(|name| (name.clone(), None)).collect::<Vec<_>>();
            let notices = binder.notices.len();
            let gone = bind_storage_parameters(binder, &known, false)?;
            binder.notices.truncate(notices);
            let mut options = altered.table.options.clone();
            options.retain(|(name, _)| !gone.iter().any(|(reset, _)| reset == name));
            bound.push(AlterTable::SetOptions(options));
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
            bound.push(AlterTable::SetReplicaIdentity(replica_identity(&altered.table, identity)?));
        }
        AlterAction::TuneColumn(name, tuning) => {
            let column = existing_column(altered, name)?;
            let known = &altered.table.columns[column];
            let notes = match known.generated && is_virtual_storage(tuning) {
                true => make_virtual(binder, &altered.table, column)?,
                false => apply_column_option(binder, known.notes.clone(), known.ty.id, tuning)?,
            };
            bound.push(AlterTable::TuneColumn { column, notes });
        }
        AlterAction::Nothing => {}
    }
    Ok(Vec::new())
}

/// Returns the error for a constraint that does not exist or is not of the `wanted` kind.
fn wrong_constraint_kind(altered: &AlterTableState, name: &Name, wanted: &str) -> SqlError {
    if !altered.has_constraint(&name.text) {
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
    key_columns(&altered.columns(), names, what, 0).map_err(cairn_sql_parser::position::strip)
}

fn add_column(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    definition: &ColumnDefinition,
    if_not_exists: bool,
    bound: &mut Vec<AlterTable>,
) -> Result<Vec<Constraint>, SqlError> {
    let exists = altered.table.column(&definition.name.text).is_some();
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
        let mut columns = altered.columns();
        columns.push(KeyColumn::from(&column));
        check_column_count(columns.len())?;
        bind_generation_expression(binder, &table.name, &columns, definition, &mut column)
            .map_err(cairn_sql_parser::position::strip)?;
    }
    if column.default.is_none() && column.identity.is_none() && !column.generated {
        column.default_expr = domain_default(binder, column.domain, column.ty, &column.name)?;
    }
    bound.push(AlterTable::AddColumn { column, exists });
    Ok(if exists { Vec::new() } else { constraints })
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
    if let Some(name) = constraint.name.as_ref().filter(|_| !is_key) {
        let merges = matches!(constraint.kind, ConstraintKind::Check(_))
            && table.checks.iter().filter(|own| *own.name == *name.text).count() == 1
            && !inheritance::check_origin(binder.catalog, &table, &name.text).1;
        if !merges && altered.has_constraint(&name.text) {
            return Err(duplicate_constraint(&table, name));
        }
        if let (ConstraintKind::NotNull, [(column, _)]) = (&constraint.kind, &constraint.options.storage[..]) {
            return not_null::add_named(altered, name, column, bound);
        }
        altered.used_names.constraints.push(name.text.to_string());
    }
    match &constraint.kind {
        ConstraintKind::PrimaryKey(names) | ConstraintKind::Unique(names) => {
            let is_primary = matches!(constraint.kind, ConstraintKind::PrimaryKey(_));
            let key = match &constraint.options.index {
                Some(index) => bind_key_using_index(binder, &table, index, constraint, bound).map(|()| None)?,
                None => Some(alter_key_columns(altered, names, if is_primary { "primary key" } else { "unique" })?),
            };
            if is_primary && Keys::of_table(&table).all.iter().any(|key| key.primary) {
                let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            key.map_or(Ok(()), |key| add_key(binder, altered, key, constraint, bound))?;
        }
        ConstraintKind::Exclude(exclude) => {
            let columns = altered.columns();
            let own = (table.schema, &*table.name);
            let index = bind_exclusion_constraint(binder, own, &columns, constraint, exclude, &mut altered.used_names);
            bound.push(AlterTable::AddUnique(index.map_err(cairn_sql_parser::position::strip)?));
        }
        ConstraintKind::Check(expr) => {
            let columns = altered.columns();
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
            let columns = altered.columns();
            let own = ReferencingTable {
                oid: Some(table.oid),
                schema: table.schema,
                name: &table.name,
                keys: Keys::of_table(&table),
            };
            let key = bind_foreign_key(binder, &own, &columns, constraint, foreign, &mut altered.used_names)?;
            bound.push(AlterTable::AddForeignKey(key));
        }
        _ => return Err(SqlError::internal("unexpected column constraint among table constraints")),
    }
    // A conflict between the names of two keys has been reported for their indexes.
    let mut others = table.checks.iter().map(|own| &own.name).chain(table.foreign_keys.iter().map(|own| &own.name));
    match constraint.name.as_ref().filter(|name| is_key && others.any(|own| **own == *name.text)) {
        Some(name) => Err(duplicate_constraint(&table, name)),
        None => Ok(()),
    }
}

fn duplicate_constraint(table: &Table, name: &Name) -> SqlError {
    let message = format!("constraint \"{}\" for relation \"{}\" already exists", name.text, table.name);
    SqlError::new(SqlState::DUPLICATE_OBJECT, message)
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
    let columns = altered.columns();
    match bind_key(binder, (table.schema, &table.name), &columns, key, constraint, &mut altered.used_names)? {
        NewKey::Clustered(name, columns) => bound.push(AlterTable::AddPrimaryKey { name, columns }),
        NewKey::Index(index) => {
            let columns = index.plain_columns().filter(|_| index.primary).unwrap_or_default();
            bound.extend(columns.into_iter().map(|column| AlterTable::SetNotNull { column, not_null: true }));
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

/// The passes over the subcommands, in order (`AT_PASS_...` in PostgreSQL's `tablecmds.c`).
#[derive(Clone, Copy)]
enum Pass {
    Drop,
    ChangeType,
    AddColumn,
    /// Holds the table constraints until [`constraint_pass`] assigns them.
    SortConstraints,
    SetNotNull,
    AddKeyUsingIndex,
    AddIndex,
    AddOther,
    Miscellaneous,
}

const PASSES: usize = Pass::Miscellaneous as usize + 1;

fn pass(action: &AlterAction) -> Pass {
    match action {
        AlterAction::DropColumn { .. }
        | AlterAction::DropConstraint { .. }
        | AlterAction::SetDefault { default: None, .. }
        | AlterAction::SetNotNull { not_null: false, .. }
        | AlterAction::DropIdentity { .. }
        | AlterAction::DropExpression { .. } => Pass::Drop,
        AlterAction::SetType { .. } | AlterAction::SetExpression { .. } => Pass::ChangeType,
        AlterAction::AddColumn { .. } => Pass::AddColumn,
        AlterAction::AddConstraint(_) => Pass::SortConstraints,
        AlterAction::SetNotNull { .. } => Pass::SetNotNull,
        AlterAction::SetDefault { .. } | AlterAction::AddIdentity { .. } => Pass::AddOther,
        _ => Pass::Miscellaneous,
    }
}

fn constraint_pass(constraint: &Constraint) -> Pass {
    match constraint.kind {
        ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) if constraint.options.index.is_some() => {
            Pass::AddKeyUsingIndex
        }
        ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) | ConstraintKind::Exclude(_) => Pass::AddIndex,
        ConstraintKind::NotNull => Pass::SetNotNull,
        _ => Pass::AddOther,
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

pub(super) fn existing_column(altered: &AlterTableState, name: &Name) -> Result<usize, SqlError> {
    if is_system_column(&name.text) {
        return Err(SqlError::unsupported_message(format!("cannot alter system column \"{}\"", name.text)));
    }
    let found = altered.table.column(&name.text).map(|(at, _)| at);
    found.ok_or_else(|| {
        let message = format!("column \"{}\" of relation \"{}\" does not exist", name.text, altered.table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

fn column_to_rename(altered: &AlterTableState, name: &Name) -> Result<usize, SqlError> {
    let found = altered.table.column(&name.text).map(|(at, _)| at);
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{}\" does not exist", name.text)))
}

fn check_new_column(altered: &AlterTableState, name: &Name) -> Result<(), SqlError> {
    if altered.table.column(&name.text).is_some() {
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
