//! Binds and validates `INSERT`, `UPDATE` and `DELETE`.

use std::rc::Rc;

use cairn_cql_protocol::ast::{self, Action, Expr, Operator, Relation};

use super::change::{Change, Operation};
use super::{Condition, Effect, Write};
use crate::expr::{Binder, Term, label};
use crate::restrictions::{Predicate, Restrictions, Subject};
use crate::schema::{Kind, Origin, Table};
use crate::sql::comma_list;
use crate::{Result, Type, invalid};

impl Write {
    pub(crate) fn bind(binder: &mut Binder<'_>, table: &Rc<Table>, write: &ast::Write) -> Result<Self> {
        let is_insert = matches!(write.action, Action::Insert(..) | Action::InsertJson { .. });
        if table.origin == Origin::System {
            invalid!("{} keyspace is not user-modifiable", table.keyspace);
        } else if table.has_counters && is_insert {
            invalid!("INSERT statements are not allowed on counter tables, use UPDATE instead");
        } else if table.has_counters && (write.using.ttl.is_some() || write.condition.is_some()) {
            invalid!("TTL and conditions are not supported on counter tables");
        } else if table.has_counters && write.using.timestamp.is_some() {
            invalid!("Cannot provide custom timestamp for counter updates");
        } else if write.using.timestamp.is_some() && write.condition.is_some() {
            invalid!("Cannot provide custom timestamp for conditional updates");
        } else if write.using.timestamp.is_some() {
            table.require_timestamps("USING TIMESTAMP")?;
        }
        let mut key = Vec::new();
        let effect = match &write.action {
            Action::Insert(names, values) => bind_insert(binder, names, values, &mut key)?,
            Action::InsertJson { document, defaults_to_unset } => Effect::Json {
                document: binder.value(document, &Type::Text, "[json]")?,
                defaults_to_unset: *defaults_to_unset,
            },
            Action::Update(pairs) => {
                changes(table, pairs.iter().map(|(target, value)| bind_change(binder, target, Some(value))))?
            }
            Action::Delete(targets) if targets.is_empty() => Effect::DeleteRows,
            Action::Delete(targets) => changes(table, targets.iter().map(|target| bind_change(binder, target, None)))?,
        };
        let own = Self {
            table: table.clone(),
            restrictions: Restrictions::bind(binder, if is_insert { &key } else { &write.relations })?,
            ttl: write.using.ttl.as_ref().map(|ttl| binder.value(ttl, &Type::Int, "[ttl]")).transpose()?,
            timestamp: write
                .using
                .timestamp
                .as_ref()
                .map(|own| binder.value(own, &Type::BigInt, "[timestamp]"))
                .transpose()?,
            condition: write.condition.as_ref().map(|condition| bind_condition(binder, condition)).transpose()?,
            is_insert,
            effect,
        };
        own.check_restrictions(matches!(write.action, Action::Delete(_))).map(|()| own)
    }

    fn check_restrictions(&self, is_delete: bool) -> Result<()> {
        let (table, restrictions) = (&self.table, &self.restrictions);
        let is_static = |column: usize| table.columns[column].kind == Kind::Static;
        let tests_statics = self.condition.as_ref().map(|condition| match condition {
            Condition::Exists(_) => !matches!(self.effect, Effect::DeleteRows),
            Condition::Columns(predicates) => predicates.iter().all(|own| is_static(own.columns.start)),
        });
        let allows_prefix = match &self.effect {
            Effect::Json { .. } => return Ok(()),
            Effect::DeleteRows => true,
            Effect::Changes(changes) => {
                let is_partition = restrictions.all().all(|own| own.columns.end <= table.partition_len);
                is_partition && !changes.is_empty() && changes.iter().all(|change| is_static(change.column))
            }
        };
        let needed = if allows_prefix && tests_statics != Some(false) { table.partition_len } else { table.key_len };
        if is_delete && !allows_prefix && (table.partition_len..needed).contains(&restrictions.prefix_len) {
            invalid!("Range deletions are not supported for specific columns");
        } else if restrictions.prefix_len < needed {
            let is_fixed = |at: &usize| {
                restrictions
                    .all()
                    .any(|own| own.subject == Subject::Column && !own.is_slice() && own.columns.contains(at))
            };
            let (what, end) = if restrictions.prefix_len == 0 {
                ("partition key parts", table.partition_len)
            } else {
                ("clustering keys", needed)
            };
            let missing = (restrictions.prefix_len..end).filter(|at| !is_fixed(at)).map(|at| &table.columns[at].name);
            invalid!("Some {what} are missing: {}", comma_list(missing));
        } else if let Some(filter) = restrictions.filters.first() {
            let name = &table.columns[filter.columns.start].name;
            invalid!("Invalid restriction on {name}: a write can restrict only a prefix of the PRIMARY KEY");
        } else if self.condition.is_some() && restrictions.prefix.iter().any(|own| own.operator == Operator::In) {
            invalid!("IN on the PRIMARY KEY is not supported with conditional updates");
        }
        Ok(())
    }
}

/// Binds the values of an `INSERT`, apart from those of key columns, which it adds to `key`.
fn bind_insert(binder: &mut Binder<'_>, names: &[String], values: &[Expr], key: &mut Vec<Relation>) -> Result<Effect> {
    if names.len() != values.len() {
        invalid!("Unmatched column names/values");
    }
    let (table, mut bound) = (binder.table, Vec::new());
    for (name, value) in names.iter().zip(values) {
        let column = table.position(name)?;
        if column < table.key_len {
            key.push(Relation { left: Expr::Column(name.clone()), operator: Operator::Equal, right: value.clone() });
        } else {
            let value = binder.value(value, &table.columns[column].ty, name)?;
            bound.push(Ok(Change { column, operation: Operation::Set, key: Term::NULL, value }));
        }
    }
    changes(table, bound.into_iter())
}

fn changes(table: &Table, bound: impl Iterator<Item = Result<Change<Term>>>) -> Result<Effect> {
    let mut changes = bound.collect::<Result<Vec<_>>>()?;
    changes.sort_by_key(|change| (change.column, change.operation));
    if let Some(pair) =
        changes.windows(2).find(|pair| pair[0].column == pair[1].column && pair[0].operation == Operation::Set)
    {
        invalid!("Multiple incompatible setting of column {}", table.columns[pair[0].column].name);
    }
    Ok(Effect::Changes(changes))
}

/// Binds an assignment, or a deletion if there is no value.
fn bind_change(binder: &mut Binder<'_>, target: &Expr, value: Option<&Expr>) -> Result<Change<Term>> {
    let (base, is_part) = match target {
        Expr::Element(base, _) | Expr::Field(base, _) => (&**base, true),
        _ => (target, false),
    };
    let Expr::Column(name) = base else { invalid!("Cannot modify {}", label(target)) };
    let table = binder.table;
    let at = table.position(name)?;
    let (column, is_target) = (&table.columns[at], |expr: &Expr| matches!(expr, Expr::Column(own) if own == name));
    let (operation, operand) = match value {
        _ if is_part => (Operation::SetElement, value),
        Some(Expr::Arithmetic(left, '+', right)) if is_target(left) => (Operation::Add, Some(&**right)),
        Some(Expr::Arithmetic(left, '-', right)) if is_target(left) => (Operation::Remove, Some(&**right)),
        Some(Expr::Arithmetic(left, '+', right)) if is_target(right) => (Operation::Prepend, Some(&**left)),
        Some(_) => (Operation::Set, value),
        None => (Operation::Delete, None),
    };
    let (key, ty) = match (operation, &column.ty) {
        _ if column.kind.is_key() => invalid!("PRIMARY KEY part {name} cannot be modified"),
        (Operation::Set, Type::Counter) => {
            invalid!("Cannot set the value of counter column {name} (counters can only be incremented or decremented)")
        }
        (Operation::Set | Operation::Delete, _) | (Operation::Add | Operation::Remove, Type::Counter) => {
            (Term::NULL, column.ty.clone())
        }
        _ if !column.is_multi_cell => invalid!("Invalid operation for column {name} of type {}", column.type_name()),
        (Operation::SetElement, ty) if value.is_none() || !matches!(ty, Type::Set(_)) => {
            binder.subscript(target, ty)?
        }
        (Operation::Remove, Type::Map(key, _)) => (Term::NULL, Type::Set(key.clone())),
        (Operation::Add | Operation::Remove, ty) | (Operation::Prepend, ty @ Type::List(_)) if ty.is_collection() => {
            (Term::NULL, ty.clone())
        }
        _ => invalid!("Invalid operation for column {name} of type {}", column.type_name()),
    };
    let receiver = if matches!(target, Expr::Element(..)) { format!("value({name})") } else { label(target) };
    let value = operand.map_or(Ok(Term::NULL), |operand| binder.value(operand, &ty, &receiver))?;
    Ok(Change { column: at, operation, key, value })
}

fn bind_condition(binder: &mut Binder<'_>, condition: &ast::Condition) -> Result<Condition> {
    let relations = match condition {
        ast::Condition::Exists(exists) => return Ok(Condition::Exists(*exists)),
        ast::Condition::Columns(relations) => relations,
    };
    let predicates = relations.iter().map(|relation| Predicate::bind(binder, relation)).collect::<Result<Vec<_>>>()?;
    if let Some(own) = predicates.iter().find(|own| own.columns.start < binder.table.key_len) {
        invalid!("PRIMARY KEY column '{}' cannot have IF conditions", binder.table.columns[own.columns.start].name);
    }
    Ok(Condition::Columns(predicates))
}
