//! ALTER COLUMN TYPE: computes new values from the old row, and revalidates the defaults, keys and constraints on the
//! column.

use cairn_sql_catalog::check_text;
use cairn_sql_catalog::notes::ColumnNotes;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::type_name::format_type;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::alter::{Altered, existing};
use super::constraints::{check_indexable, first_query};
use crate::bind::coerce::Placed;
use crate::bind::{Binder, Place, at};
use crate::ddl::{AlterTable, NewType};
use crate::syntax::ast::{Expr as Syntax, Name, ObjectName, TypeName};
use crate::syntax::ddl::{Attributes, Constraint, ConstraintKind, KeyOptions, SequenceOption};
use crate::tree::Expr;

impl Binder<'_> {
    /// Binds one `ALTER COLUMN c TYPE t [USING expression]` and queues it, because all type changes of a statement are
    /// applied together.
    pub(super) fn set_type(
        &mut self,
        altered: &mut Altered,
        column: &Name,
        ty: &TypeName,
        collation: Option<&ObjectName>,
        using: Option<&Syntax>,
    ) -> Result<(), SqlError> {
        let table = altered.table.clone();
        let index = existing(altered, column)?;
        if altered.retyped.iter().any(|known| known.column == index) {
            let message = format!("cannot alter type of column \"{}\" twice", column.text);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let ty = self.type_of(ty).map_err(crate::position::without)?;
        if ty.id.is_domain() {
            return Err(SqlError::unsupported("ALTER COLUMN TYPE to a domain"));
        }
        let collation = match collation {
            Some(collation) => self.collation_of(&collation.parts, ty.id)?,
            None => None,
        };
        if matches!(ty.id, TypeId::RECORD | TypeId::VOID | TypeId::UNKNOWN) {
            let message = format!("column \"{}\" has pseudo-type {}", column.text, crate::bind::type_name(ty.id));
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let definition = &table.columns[index];
        if definition.generated && using.is_some() {
            let message = "cannot specify USING when altering type of generated column";
            return Err(SqlError::new(SqlState::of(b"42611"), message)
                .detail(format!("Column \"{}\" is a generated column.", column.text)));
        }
        let value = match using {
            None => Placed { expr: Expr::Column(altered.rel, index, definition.ty), pos: column.pos },
            Some(using) => {
                let scope = self.own_scope(&table, altered.rel)?;
                let bound = self.isolated(|this| {
                    this.level().items = vec![scope];
                    this.in_place(Place::Transform, |this| this.expr(using))
                })?;
                if has_subquery(&bound.expr) {
                    let message = "cannot use subquery in transform expression";
                    return Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, first_query(using)));
                }
                bound
            }
        };
        let value = self.try_coerce(value, ty, CastContext::Assignment)?;
        let value = value.ok_or_else(|| no_cast(column, ty, using.is_some()))?;
        let keeps = keeps_bytes(&value, (altered.rel, index), definition.ty, ty);
        let known = &mut altered.columns[index];
        known.ty = ty;
        known.notes = ColumnNotes { collation, storage: None, compression: None, ..std::mem::take(&mut known.notes) };
        let notes = known.notes.clone();
        altered.retyped.push(NewType { column: index, ty, value, keeps, notes });
        Ok(())
    }

    /// Combines the queued type changes into one action, after checking the defaults, keys and constraints that they
    /// affect.
    pub(super) fn retype(&mut self, altered: &mut Altered) -> Result<AlterTable, SqlError> {
        let columns = std::mem::take(&mut altered.retyped);
        let table = altered.table.clone();
        let mut sequences = Vec::new();
        for new in &columns {
            let definition = &table.columns[new.column];
            let keys = altered.keys.all.iter().flat_map(|key| &key.columns).copied();
            let kept = table.indexes.iter().filter(|index| index.method.has_entries() && !index.is_exclusion());
            let plain = kept.flat_map(|index| &index.columns).filter_map(|column| column.column());
            if keys.chain(plain).any(|column| column == new.column) {
                check_indexable(new.ty.id)?;
            }
            if let Some(user) = generated_from(altered, &definition.name) {
                let message = "cannot alter type of a column used by a generated column";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .detail(format!("Column \"{}\" is used by generated column \"{user}\".", definition.name)));
            }
            if definition.identity.is_some() {
                if !matches!(new.ty.id, TypeId::INT2 | TypeId::INT4 | TypeId::INT8) {
                    let message = "identity column type must be smallint, integer, or bigint";
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
                let sequence = self.identity_sequence(table.oid, new.column)?;
                sequences.push(self.retyped_sequence((*sequence).clone(), new.ty.id)?);
            } else if let Some(text) = &definition.default {
                let what = if definition.generated { "generation expression" } else { "default" };
                self.check_default(text, new.ty, definition.generated.then_some(altered as &Altered)).map_err(
                    |_| {
                        let message = format!(
                            "{what} for column \"{}\" cannot be cast automatically to type {}",
                            definition.name,
                            crate::bind::type_name(new.ty.id)
                        );
                        SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    },
                )?;
            }
        }
        let mut checks = Vec::new();
        for check in &table.checks {
            let stays = altered.taken.constraints.iter().any(|name| **name == *check.name);
            if stays && columns.iter().any(|new| check_text::uses(&check.expression, &table.columns[new.column].name)) {
                checks.push((check.name.to_string(), self.check_anew(altered, &check.name, &check.expression)?));
            }
        }
        Ok(AlterTable::SetTypes { rel: altered.rel, columns, checks, sequences })
    }

    /// Checks that a default or generation expression can be assigned to the new type.
    fn check_default(&mut self, text: &str, ty: Type, generated: Option<&Altered>) -> Result<(), SqlError> {
        let syntax = crate::parse::parse_expression(text)?;
        match generated {
            None => self.default_value(&syntax, ty, "").map(drop),
            Some(altered) => {
                let columns = altered.columns.clone();
                let rel = self.new_rel();
                let bound = self.over_columns(&altered.table.name, &columns, rel, Place::Generated, &syntax)?;
                let value = self.try_coerce(bound, ty, CastContext::Assignment)?;
                value.map(drop).ok_or_else(|| SqlError::internal("no cast"))
            }
        }
    }

    /// Binds a CHECK constraint against the new types and returns its new stored text.
    fn check_anew(&mut self, altered: &mut Altered, name: &str, text: &str) -> Result<String, SqlError> {
        let syntax = crate::parse::parse_expression(text).map_err(crate::position::without)?;
        let constraint = Constraint {
            name: Some(Name { text: name.into(), pos: 0 }),
            kind: ConstraintKind::Check(syntax.clone()),
            pos: 0,
            attributes: Attributes::default(),
            options: KeyOptions::default(),
        };
        let columns = altered.columns.clone();
        let check = self.new_check(&altered.table.name, &columns, &constraint, &syntax, &mut altered.taken);
        Ok(check.map_err(crate::position::without)?.expression.to_string())
    }

    fn retyped_sequence(
        &mut self,
        sequence: cairn_sql_catalog::schema::Sequence,
        ty: TypeId,
    ) -> Result<cairn_sql_catalog::schema::Sequence, SqlError> {
        let name = match ty {
            TypeId::INT2 => "int2",
            TypeId::INT4 => "int4",
            _ => "int8",
        };
        let ty = TypeName {
            name: ObjectName { parts: vec![Name { text: name.into(), pos: 0 }] },
            system: true,
            modifiers: Vec::new(),
            interval_fields: None,
            dimensions: 0,
            setof: false,
            pos: 0,
        };
        Ok(self.with_options(sequence, &[SequenceOption::As(ty)], false)?.0)
    }
}

/// Returns whether an expression contains a subquery.
pub(super) fn has_subquery(expr: &Expr) -> bool {
    expr.any(|part| {
        matches!(
            part,
            Expr::Scalar(..) | Expr::ArraySubquery(..) | Expr::Exists { .. } | Expr::QuantifiedSubquery { .. }
        )
    })
}

/// Returns the name of a generated column that uses `column`, if any.
pub(super) fn generated_from<'a>(altered: &'a Altered, column: &str) -> Option<&'a str> {
    let live = altered.columns.iter().zip(&altered.table.columns).filter(|(now, _)| now.generated && !now.dropped);
    let mut users = live.filter(|(_, column)| column.default.is_some());
    let user = users.find(|(_, own)| own.default.as_ref().is_some_and(|text| check_text::uses(text, column)));
    user.map(|(now, _)| &*now.name)
}

/// Returns the 42804 error for a missing assignment cast.
fn no_cast(column: &Name, ty: Type, using: bool) -> SqlError {
    let shown = crate::bind::type_name(ty.id);
    let what = if using { "result of USING clause for column" } else { "column" };
    let message = format!("{what} \"{}\" cannot be cast automatically to type {shown}", column.text);
    let hint = match using {
        true => "You might need to add an explicit cast.".to_owned(),
        false => {
            let full = format_type(ty.id, Some(ty.modifier));
            format!("You might need to specify \"USING {}::{full}\".", quote_ident(&column.text))
        }
    };
    SqlError::new(SqlState::DATATYPE_MISMATCH, message).hint(hint)
}

/// Returns whether the stored values are valid for the new type without conversion.
fn keeps_bytes(value: &Expr, (rel, column): (crate::tree::RelId, usize), from: Type, to: Type) -> bool {
    let plain = match value {
        Expr::Relabel(inner, _) => inner,
        value => value,
    };
    let itself = matches!(plain, Expr::Column(own, at, _) if *own == rel && *at == column);
    let text = |ty: Type| matches!(ty.id, TypeId::TEXT | TypeId::VARCHAR);
    itself && (from.id == to.id || (text(from) && text(to)))
}
