//! Name resolution and typing. A literal or a bind marker takes the type of the column or parameter that receives it.

use cairn_cql_protocol::ast::{Expr, Literal};
use cairn_cql_protocol::value::text;

use super::aggregate::Aggregate;
use super::{Term, numbers};
use crate::schema::{Keyspace, Table};
use crate::sql::comma_list;
use crate::{Error, Result, Type, Value, invalid};

/// What a statement's arguments consist of.
pub(crate) struct Inputs {
    /// The name and type of each bind marker. Binding fills in the types, and the names of anonymous markers.
    pub(crate) markers: Vec<(Option<String>, Type)>,
    /// The expressions that read no column. A request evaluates them first, because that may need a worker thread.
    pub(crate) computed: Vec<Term>,
}

pub(crate) struct Binder<'a> {
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) table: &'a Table,
    inputs: &'a mut Inputs,
    /// The name of the anonymous markers in the current expression.
    receiver: String,
    allows_columns: bool,
    is_in_value: bool,
    /// `None` where aggregates are not allowed. Each has its operand.
    pub(crate) aggregates: Option<Vec<(Aggregate, Term)>>,
    /// The columns that the expressions have used.
    pub(crate) used_columns: Vec<usize>,
}

impl<'a> Binder<'a> {
    pub(crate) fn new(keyspace: &'a Keyspace, table: &'a Table, inputs: &'a mut Inputs) -> Self {
        Self {
            keyspace,
            table,
            inputs,
            receiver: String::new(),
            allows_columns: false,
            is_in_value: false,
            aggregates: None,
            used_columns: Vec::new(),
        }
    }

    /// Binds an expression that reads no column.
    pub(crate) fn value(&mut self, expr: &Expr, ty: &Type, receiver: &str) -> Result<Term> {
        (self.receiver, self.allows_columns) = (receiver.to_owned(), false);
        let is_nested = std::mem::replace(&mut self.is_in_value, true);
        let term = self.assign(expr, ty);
        self.is_in_value = is_nested;
        match term? {
            term @ (Term::Call(..) | Term::Compose(..)) if !is_nested => {
                self.inputs.computed.push(term);
                Ok(Term::Computed(self.inputs.markers.len() + self.inputs.computed.len() - 1))
            }
            term => Ok(term),
        }
    }

    /// Binds an expression over a row.
    pub(crate) fn selector(&mut self, expr: &Expr) -> Result<(Term, Type)> {
        (self.receiver, self.allows_columns) = ("[selection]".to_owned(), true);
        self.bind(expr, None)
    }

    pub(super) fn assign(&mut self, expr: &Expr, ty: &Type) -> Result<Term> {
        let (term, found) = self.bind(expr, Some(ty))?;
        match (&found, ty) {
            _ if found == *ty => Ok(term),
            (Type::Ascii, Type::Text) => Ok(term),
            (Type::BigInt | Type::Counter | Type::Timestamp, Type::BigInt | Type::Counter | Type::Timestamp) => {
                Ok(term)
            }
            (Type::TimeUuid, Type::Uuid) | (Type::Int | Type::BigInt, Type::VarInt) => numbers::cast(term, &found, ty),
            _ => invalid!("Type error: cannot assign {} (type {found}) to {} (type {ty})", label(expr), self.receiver),
        }
    }

    pub(super) fn column(&mut self, name: &str) -> Result<usize> {
        if !self.allows_columns {
            invalid!("Invalid value for {}: expected a constant, but found the name {name}", self.receiver);
        }
        self.table.position(name).inspect(|at| self.used_columns.push(*at))
    }

    /// Binds an expression, whose type may differ from `expected`.
    pub(super) fn bind(&mut self, expr: &Expr, expected: Option<&Type>) -> Result<(Term, Type)> {
        let unknown = || Error::Invalid(format!("Cannot infer the type of {}: use a cast such as (int)", label(expr)));
        Ok(match expr {
            Expr::Null => (Term::NULL, expected.ok_or_else(unknown)?.clone()),
            Expr::Literal(kind, text) => self.literal(*kind, text, expected)?,
            Expr::Marker(at) => {
                let (name, ty) = &mut self.inputs.markers[*at];
                name.get_or_insert_with(|| self.receiver.clone());
                ty.clone_from(expected.ok_or_else(unknown)?);
                (Term::Marker(*at), ty.clone())
            }
            // An ISO 8601 duration looks like a name.
            Expr::Column(name) if expected == Some(&Type::Duration) && !self.allows_columns => {
                self.literal(Literal::Duration, name, expected)?
            }
            Expr::Column(name) => self.column(name).map(|at| (Term::Column(at), self.table.columns[at].ty.clone()))?,
            Expr::Tuple(items) if items.len() == 1 && expected.is_none_or(|ty| ty.fields().is_empty()) => {
                self.bind(&items[0], expected)?
            }
            Expr::Tuple(items) if expected.is_none() => {
                let (terms, types): (Vec<Term>, Vec<Type>) =
                    items.iter().map(|item| self.bind(item, None)).collect::<Result<_>>()?;
                let ty = Type::Tuple(types.into());
                ty.check_size()?;
                (Term::Compose(ty.clone(), terms), ty)
            }
            Expr::List(_) | Expr::Set(_) | Expr::Map(_) | Expr::Tuple(_) => {
                let ty = expected.ok_or_else(unknown)?;
                (Term::Compose(ty.clone(), self.items(expr, ty)?), ty.clone())
            }
            Expr::Call(name, arguments) => self.call(name, arguments, expected)?,
            Expr::TypeHint(name, operand) => {
                let ty = self.keyspace.resolve(name)?;
                (self.assign(operand, &ty)?, ty)
            }
            Expr::Cast(operand, ty) => {
                let (term, found) = self.bind(operand, None)?;
                (numbers::cast(term, &found, ty)?, ty.clone())
            }
            Expr::Field(operand, _) | Expr::Element(operand, _) => {
                let (term, ty) = self.bind(operand, None)?;
                let (key, part) = self.subscript(expr, &ty)?;
                (Term::strict(vec![term, key], move |values| Ok(element(&values[0], &ty, &values[1]))), part)
            }
            Expr::Arithmetic(left, operator, right) => self.arithmetic(left, *operator, right, expected)?,
        })
    }

    /// Binds the subscript or field name in `expr`, whose operand has type `ty`. Also returns the element's type.
    pub(crate) fn subscript(&mut self, expr: &Expr, ty: &Type) -> Result<(Term, Type)> {
        let (operand, key, key_type, part) = match (expr, ty) {
            (Expr::Field(_, name), Type::User(user)) => {
                let at = field_position(&user.field_names, name, ty)?;
                return Ok((Term::Constant(Value::Int(at as i64)), user.field_types[at].clone()));
            }
            (Expr::Element(operand, key), Type::List(element)) => (operand, key, Type::Int, element),
            (Expr::Element(operand, key), Type::Set(element)) => (operand, key, Type::clone(element), element),
            (Expr::Element(operand, key), Type::Map(key_type, value)) => (operand, key, Type::clone(key_type), value),
            _ => invalid!("Invalid operation {} on a value of type {ty}", label(expr)),
        };
        let outer = (self.receiver.clone(), self.allows_columns);
        let receiver = format!("{}({})", if matches!(ty, Type::List(_)) { "idx" } else { "key" }, label(operand));
        let key = self.value(key, &key_type, &receiver)?;
        (self.receiver, self.allows_columns) = outer;
        Ok((key, Type::clone(part)))
    }

    fn literal(&self, kind: Literal, literal: &str, expected: Option<&Type>) -> Result<(Term, Type)> {
        let natural = match kind {
            Literal::String => Type::Text,
            Literal::Integer if literal.parse::<i32>().is_ok() => Type::Int,
            Literal::Integer if literal.parse::<i64>().is_ok() => Type::BigInt,
            Literal::Integer => Type::VarInt,
            Literal::Float => Type::Double,
            Literal::Boolean => Type::Boolean,
            Literal::Uuid => Type::Uuid,
            Literal::Hex => Type::Blob,
            Literal::Duration => Type::Duration,
        };
        let ty = expected.unwrap_or(&natural);
        let is_accepted = match (kind, ty) {
            (Literal::String | Literal::Integer, Type::Date | Type::Time | Type::Timestamp)
            | (Literal::String, Type::Ascii | Type::Inet | Type::Duration)
            | (Literal::Float, Type::Float | Type::Decimal)
            | (Literal::Uuid, Type::TimeUuid) => true,
            (Literal::Integer, _) => ty.is_number(),
            _ => *ty == natural,
        };
        if !is_accepted {
            let kind = format!("{kind:?}").to_uppercase();
            invalid!("Invalid {kind} constant ({literal}) for \"{}\" of type {ty}", self.receiver);
        }
        Ok((Term::Constant(text::parse(literal, ty)?), ty.clone()))
    }

    fn items(&mut self, expr: &Expr, ty: &Type) -> Result<Vec<Term>> {
        match (expr, ty) {
            (Expr::List(items), Type::List(element)) | (Expr::Set(items), Type::Set(element)) => {
                items.iter().map(|item| self.assign(item, element)).collect()
            }
            (Expr::Set(items), Type::Map(..)) if items.is_empty() => Ok(Vec::new()),
            (Expr::Map(entries), Type::Map(key, value)) => {
                entries.iter().flat_map(|entry| [self.assign(&entry.0, key), self.assign(&entry.1, value)]).collect()
            }
            (Expr::Tuple(items), _) if (1..=ty.fields().len()).contains(&items.len()) => {
                items.iter().zip(ty.fields()).map(|(item, field)| self.assign(item, field)).collect()
            }
            (Expr::Map(entries), Type::User(user)) => {
                let mut fields = Vec::new();
                for (key, value) in entries {
                    let at = field_position(&user.field_names, &label(key), ty)?;
                    fields.resize(fields.len().max(at + 1), Term::NULL);
                    fields[at] = self.assign(value, &user.field_types[at])?;
                }
                Ok(fields)
            }
            _ => invalid!("Invalid literal for {} of type {ty}: {}", self.receiver, label(expr)),
        }
    }

    fn arithmetic(
        &mut self,
        left: &Expr,
        operator: char,
        right: &Expr,
        expected: Option<&Type>,
    ) -> Result<(Term, Type)> {
        let left = self.bind(left, expected)?;
        if matches!(left.1, Type::Timestamp | Type::Date) && matches!(operator, '+' | '-') {
            return Ok(numbers::shift_time(left, operator == '-', self.assign(right, &Type::Duration)?));
        }
        let right = self.bind(right, expected.or(matches!(right, Expr::Marker(_)).then_some(&left.1)))?;
        numbers::arithmetic(left, operator, right)
    }
}

fn field_position(names: &[String], name: &str, ty: &Type) -> Result<usize> {
    let found = names.iter().position(|own| own == name);
    found.ok_or_else(|| Error::Invalid(format!("Unknown field '{name}' in value of user defined type {ty}")))
}

fn element(container: &Value, ty: &Type, key: &Value) -> Value {
    let found = match ty {
        Type::Map(..) => container.entries().iter().find(|entry| entry.0 == *key).map(|entry| &entry.1),
        Type::Set(_) => container.items().iter().find(|item| *item == key),
        _ => key.as_int().and_then(|at| container.items().get(usize::try_from(at).ok()?)),
    };
    found.cloned().unwrap_or_default()
}

/// Returns the name of the result column for a selector.
pub(crate) fn label(expr: &Expr) -> String {
    let list = |items: &[Expr]| comma_list(items.iter().map(label));
    match expr {
        Expr::Null => "NULL".to_owned(),
        Expr::Literal(Literal::String, text) => format!("'{text}'"),
        Expr::Literal(_, text) | Expr::Column(text) => text.clone(),
        Expr::Marker(_) => "?".to_owned(),
        Expr::List(items) => format!("[{}]", list(items)),
        Expr::Set(items) => format!("{{{}}}", list(items)),
        Expr::Map(entries) => {
            format!(
                "{{{}}}",
                comma_list(entries.iter().map(|(key, value)| format!("{}: {}", label(key), label(value))))
            )
        }
        Expr::Tuple(items) => format!("({})", list(items)),
        Expr::Call(name, arguments) => match name.as_str() {
            "count" if arguments.is_empty() => name.clone(),
            "ttl" | "writetime" => format!("{name}({})", list(arguments)),
            "-" => format!("-{}", list(arguments)),
            _ => format!("system.{name}({})", list(arguments)),
        },
        Expr::TypeHint(_, operand) => label(operand),
        Expr::Cast(operand, ty) => format!("cast({} as {ty})", label(operand)),
        Expr::Field(operand, name) => format!("{}.{name}", label(operand)),
        Expr::Element(operand, key) => format!("{}[{}]", label(operand), label(key)),
        Expr::Arithmetic(left, operator, right) => format!("{} {operator} {}", label(left), label(right)),
    }
}
