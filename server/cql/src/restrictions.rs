//! The predicates of `WHERE` and `IF`, and the key ranges that they select.

use std::ops::Range;

use cairn_cql_protocol::ast::{Expr, Operator, Relation};

use crate::expr::{Binder, Scope, Term, check_size, footprint, label};
use crate::schema::Table;
use crate::storage::Bound;
use crate::{Result, Type, Value, invalid};

/// The maximum number of keys that the `IN` lists of a request select.
const KEYS_MAX: usize = 65_535;
const RELATIONS_MAX: usize = 2000;

/// The form of a predicate's left side.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    Column,
    /// Consecutive clustering columns.
    Tuple,
    /// An element or a field of a column.
    Part,
    Token,
}

pub(crate) struct Predicate {
    pub(crate) subject: Subject,
    pub(crate) columns: Range<usize>,
    pub(crate) left: Term,
    pub(crate) operator: Operator,
    pub(crate) right: Term,
}

impl Predicate {
    pub(crate) fn bind(binder: &mut Binder<'_>, relation: &Relation) -> Result<Self> {
        let (table, operator) = (binder.table, relation.operator);
        let (subject, columns) = subject(table, &relation.left)?;
        let (left, ty) = if subject == Subject::Tuple {
            let ty = Type::Tuple(table.columns[columns.clone()].iter().map(|column| column.ty.clone()).collect());
            (Term::Compose(ty.clone(), columns.clone().map(Term::Column).collect()), ty)
        } else {
            binder.selector(&relation.left)?
        };
        let name = match subject {
            Subject::Token => "partition key token".to_owned(),
            Subject::Part => format!("value({})", table.columns[columns.start].name),
            _ => label(&relation.left),
        };
        let right = match (operator, &ty, &relation.right) {
            // Unlike a list, a tuple may contain the nulls that IF allows.
            (Operator::In, _, Expr::List(items)) => {
                let terms = items.iter().map(|item| binder.value(item, &ty, &name)).collect::<Result<_>>()?;
                Term::Compose(Type::Tuple(vec![ty.clone(); items.len()].into()), terms)
            }
            (Operator::In, _, list) => binder.value(list, &Type::List(ty.clone().into()), &format!("in({name})"))?,
            (Operator::Contains, Type::List(part) | Type::Set(part) | Type::Map(_, part), right) => {
                binder.value(right, part, &format!("value({name})"))?
            }
            (Operator::ContainsKey, Type::Map(key, _), right) => binder.value(right, key, &format!("key({name})"))?,
            (Operator::Contains | Operator::ContainsKey, ..) => invalid!("Cannot use CONTAINS on {name} of type {ty}"),
            (_, _, right) => binder.value(right, &ty, &name)?,
        };
        let predicate = Self { subject, columns, left, operator, right };
        if predicate.is_slice() && ty.contains(&|ty| *ty == Type::Duration) {
            invalid!("Slice restrictions are not supported on duration columns");
        }
        Ok(predicate)
    }

    pub(crate) fn is_slice(&self) -> bool {
        self.is_lower_bound() || matches!(self.operator, Operator::Less | Operator::LessOrEqual)
    }

    fn is_lower_bound(&self) -> bool {
        matches!(self.operator, Operator::Greater | Operator::GreaterOrEqual)
    }

    fn is_equality(&self) -> bool {
        matches!(self.operator, Operator::Equal | Operator::In)
    }

    /// Returns whether this is `=`, or `IN` with one term.
    pub(crate) fn has_one_value(&self) -> bool {
        match (self.operator, &self.right) {
            (Operator::In, Term::Compose(_, terms)) => terms.len() == 1,
            (operator, _) => operator == Operator::Equal,
        }
    }

    fn starts_at(&self, column: usize) -> bool {
        matches!(self.subject, Subject::Column | Subject::Tuple) && self.columns.start == column
    }

    fn conflicts_with(&self, other: &Self) -> bool {
        let is_redundant = match self.is_slice() && other.is_slice() {
            true => self.is_lower_bound() == other.is_lower_bound(),
            false => self.is_equality() || other.is_equality(),
        };
        is_redundant && self.starts_at(other.columns.start) && other.starts_at(self.columns.start)
    }

    /// Evaluates the right side of a `WHERE` predicate, in which no value may be missing.
    pub(crate) fn operand(&self, table: &Table, scope: &Scope<'_>) -> Result<Value> {
        let operand = self.right.evaluate(scope)?;
        let is_list = self.operator == Operator::In && operand.is_present();
        for value in if is_list { operand.items() } else { std::slice::from_ref(&operand) } {
            if !value.is_present() || self.subject == Subject::Tuple && value.items().iter().any(Value::is_null) {
                let what = if value.is_unset() { "unset" } else { "null" };
                invalid!("Invalid {what} value in condition for column {}", table.columns[self.columns.start].name);
            }
        }
        Ok(operand)
    }

    /// Tests a row against the evaluated right side.
    pub(crate) fn holds(&self, right: &Value, scope: &Scope<'_>) -> Result<bool> {
        let left = self.left.evaluate(scope)?;
        Ok(match self.operator {
            Operator::Equal => left == *right,
            Operator::NotEqual => left != *right,
            Operator::In => right.items().contains(&left),
            _ if left.is_null() => false,
            // As an upper bound, the least token is the end of the ring.
            Operator::Less | Operator::LessOrEqual
                if self.subject == Subject::Token && *right == Value::Int(i64::MIN) =>
            {
                true
            }
            Operator::Less => left < *right,
            Operator::LessOrEqual => left <= *right,
            Operator::Greater => left > *right,
            Operator::GreaterOrEqual => left >= *right,
            Operator::Contains => left.items().contains(right) || left.entries().iter().any(|entry| entry.1 == *right),
            Operator::ContainsKey => left.entries().iter().any(|entry| entry.0 == *right),
        })
    }

    /// Splits an operand into the values of the predicate's columns.
    fn column_values(&self, operand: Value) -> Vec<Value> {
        if self.subject == Subject::Tuple { operand.into_items() } else { vec![operand] }
    }
}

fn subject(table: &Table, left: &Expr) -> Result<(Subject, Range<usize>)> {
    let (subject, names) = match left {
        Expr::Tuple(names) => (Subject::Tuple, names.as_slice()),
        Expr::Call(function, names) if function == "token" => (Subject::Token, names.as_slice()),
        Expr::Element(name, _) | Expr::Field(name, _) => (Subject::Part, std::slice::from_ref(&**name)),
        name => (Subject::Column, std::slice::from_ref(name)),
    };
    let mut positions = Vec::new();
    for name in names {
        let Expr::Column(name) = name else {
            invalid!("Expected a column on the left of a relation, but found {}", label(left))
        };
        positions.push(table.position(name)?);
    }
    let columns = positions.first().map_or(0..0, |first| *first..first + positions.len());
    let is_consecutive = columns.clone().eq(positions);
    if subject == Subject::Token && !(is_consecutive && columns == (0..table.partition_len)) {
        invalid!("The token() function must be applied to all partition key components, in their order");
    }
    let is_clustering = columns.start >= table.partition_len && columns.end <= table.key_len;
    if subject == Subject::Tuple && !(is_consecutive && is_clustering) {
        invalid!("Multi-column relations can only be applied to consecutive clustering columns: {}", label(left));
    }
    Ok((subject, columns))
}

/// A `WHERE` clause, divided by how each predicate is enforced.
#[derive(Default)]
pub(crate) struct Restrictions {
    /// `=` and `IN` on the first `prefix_len` key columns, in order. They cover the partition key, or are empty.
    pub(crate) prefix: Vec<Predicate>,
    pub(crate) prefix_len: usize,
    /// The bounds that start at the next key column.
    pub(crate) slice: Vec<Predicate>,
    pub(crate) filters: Vec<Predicate>,
}

impl Restrictions {
    pub(crate) fn bind(binder: &mut Binder<'_>, relations: &[Relation]) -> Result<Self> {
        let (table, mut own) = (binder.table, Self::default());
        if relations.len() > RELATIONS_MAX {
            invalid!("WHERE has more than {RELATIONS_MAX} relations");
        }
        for relation in relations {
            let predicate = Predicate::bind(binder, relation)?;
            let name = &table.columns[predicate.columns.start].name;
            if predicate.operator == Operator::NotEqual {
                invalid!("Unsupported \"!=\" relation on {name}");
            } else if own.filters.iter().any(|other| other.conflicts_with(&predicate)) {
                invalid!(
                    "{name} cannot be restricted by more than one relation, except for a lower and an upper bound"
                );
            }
            own.filters.push(predicate);
        }
        while own.prefix_len < table.key_len
            && let Some(at) = own.filters.iter().position(|next| next.starts_at(own.prefix_len) && next.is_equality())
        {
            own.prefix_len = own.filters[at].columns.end;
            own.prefix.push(own.filters.remove(at));
        }
        if own.prefix_len < table.partition_len {
            own.filters.append(&mut own.prefix);
            own.prefix_len = 0;
        } else if own.prefix_len < table.key_len {
            own.slice = own.filters.extract_if(.., |next| next.starts_at(own.prefix_len) && next.is_slice()).collect();
        }
        Ok(own)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Predicate> {
        self.prefix.iter().chain(&self.slice).chain(&self.filters)
    }

    /// Returns the bind markers that are the partition key, or nothing if it has another form.
    pub(crate) fn partition_markers(&self, table: &Table) -> Vec<usize> {
        let markers = self.prefix.iter().take(table.partition_len).map(|own| match (own.operator, &own.right) {
            (Operator::Equal, Term::Marker(at)) => Some(*at),
            _ => None,
        });
        markers.collect::<Option<_>>().unwrap_or_default()
    }

    /// Returns the distinct key prefixes, in ascending order of their values.
    pub(crate) fn keys(&self, table: &Table, scope: &Scope<'_>) -> Result<Vec<Vec<Value>>> {
        let mut keys = vec![Vec::with_capacity(self.prefix_len)];
        for predicate in &self.prefix {
            let operand = predicate.operand(table, scope)?;
            if let ([key], Operator::Equal, Subject::Column) = (&mut keys[..], predicate.operator, predicate.subject) {
                key.push(operand);
                continue;
            }
            let choices_bytes = footprint(&operand);
            let mut choices = if predicate.operator == Operator::In { operand.into_items() } else { vec![operand] };
            choices.sort();
            choices.dedup();
            check_key_count(keys.len() * choices.len())?;
            check_size(
                keys.len() * choices_bytes + choices.len() * keys.iter().flatten().map(footprint).sum::<usize>(),
            )?;
            let choices: Vec<Vec<Value>> = choices.into_iter().map(|choice| predicate.column_values(choice)).collect();
            keys = keys
                .iter()
                .flat_map(|key| choices.iter().map(move |choice| [&key[..], &choice[..]].concat()))
                .collect();
        }
        Ok(keys)
    }

    pub(crate) fn bounds(&self, table: &Table, scope: &Scope<'_>) -> Result<Vec<Bound>> {
        let bound = |own: &Predicate| -> Result<Bound> {
            let is_inclusive = matches!(own.operator, Operator::LessOrEqual | Operator::GreaterOrEqual);
            Ok(Bound {
                values: own.column_values(own.operand(table, scope)?),
                is_lower: own.is_lower_bound(),
                is_inclusive,
            })
        };
        self.slice.iter().map(bound).collect()
    }
}

pub(crate) fn check_key_count(count: usize) -> Result<()> {
    if count > KEYS_MAX {
        invalid!("The request names more than {KEYS_MAX} keys");
    }
    Ok(())
}
