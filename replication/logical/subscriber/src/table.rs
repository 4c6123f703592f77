//! A published table matched with the local one by name, and the statements that change its rows.

use cairn_client::{Connection, Error, Result, quote_identifier};

use crate::options::Options;
use crate::pgoutput::{Relation, Tuple, Value, malformed};
use crate::sql;

const VALUE_BYTES_SHOWN: usize = 64;

/// An insert has only the new row, and a delete only the old one.
pub(crate) struct Change {
    pub(crate) operation: Operation,
    pub(crate) old: Option<Tuple>,
    pub(crate) new: Tuple,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Operation {
    Insert,
    Update,
    Delete,
}

impl Operation {
    pub(crate) fn keyword(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }
}

/// What determines the statement for a change.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Shape {
    operation: Operation,
    /// The columns that get a value. Their parameters come first.
    assigned: Vec<usize>,
    /// The key columns that are NULL. The others have a parameter each.
    null_keys: Vec<usize>,
}

struct Column {
    name: String,
    type_name: String,
    /// The equality operator.
    equals: String,
    is_always_identity: bool,
    is_primary_key: bool,
    is_indexed: bool,
    /// The owner of such a type can replace its cast to `text`.
    has_user_type: bool,
}

pub(crate) struct Table {
    pub(crate) name: String,
    /// The name, with ONLY unless the table is partitioned.
    pub(crate) target: String,
    /// Whether the first copy is complete.
    pub(crate) is_ready: bool,
    /// The published columns in the source's order, and then the other local ones that are not generated.
    columns: Vec<Column>,
    published: usize,
    /// The positions in the source's tuples of the columns that this table generates itself, in ascending order.
    generated: Vec<usize>,
    /// The columns that find a row.
    key: Vec<usize>,
    /// Whether the key is the whole row. Only then are several matching rows interchangeable.
    is_key_full: bool,
    /// Whether a unique constraint is deferrable. A transaction's changes may then violate it until their end, so a
    /// primary key of this kind does not identify a row.
    pub(crate) has_deferrable_key: bool,
}

const COLUMNS: &str = "SELECT a.attname, format_type(a.atttypid, -1), a.attidentity, a.attgenerated,
        bool_or(i.indisprimary AND i.indimmediate),
        bool_or(i.indisunique OR t.typcategory IN ('N', 'S', 'D') AND i.indkey[0] = a.attnum),
        bool_or(a.atttypid >= 16384), bool_or(NOT i.indimmediate)
    FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
    LEFT JOIN pg_index i ON i.indrelid = a.attrelid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
    WHERE a.attrelid = $1::text::regclass AND a.attnum > 0 AND NOT a.attisdropped GROUP BY 1, 2, 3, 4";

/// The columns whose equality operator an extension of PostgreSQL defines. The session has no search path to find it.
const EXTENSION_EQUALITY: &str = "SELECT a.attname, format('OPERATOR(%s.=)', o.oprnamespace::regnamespace)
    FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid AND t.typtype = 'b' AND t.oid >= 16384
    JOIN pg_operator o ON o.oprname = '=' AND o.oprleft = t.oid AND o.oprright = t.oid AND o.oprowner = t.typowner
    WHERE a.attrelid = $1::text::regclass";

impl Table {
    /// Returns `None` if the table does not belong to the subscription. With `ddl` or `push`, every table does.
    pub(crate) fn open(local: &mut Connection, id: u32, remote: &Relation, options: &Options) -> Result<Option<Self>> {
        let name = sql::qualified(&remote.schema, &remote.name);
        let mismatch = |problem: String| {
            let message =
                format!("logical replication target relation \"{}.{}\" {problem}", remote.schema, remote.name);
            Error::new("55000", message).with_hint("Repeat the publisher's schema change in this database.")
        };
        let find = "SELECT c.relkind, r.state FROM pg_class c
            LEFT JOIN pg_subscriber.relation r ON r.id = $1 AND r.relid = c.oid WHERE c.oid = to_regclass($2)";
        let is_pushed = options.pushes_to.is_some();
        let mut found = match is_pushed {
            true => sql::rows(local, "SELECT relkind, 'r' FROM pg_class WHERE oid = to_regclass($1)", &[&name])?,
            false => sql::rows(local, find, &[&id.to_string(), &name])?,
        };
        let [kind, state] = found.pop().ok_or_else(|| mismatch("does not exist".to_owned()))?;
        if state.is_empty() && !options.replays_ddl {
            return Ok(None);
        }
        let (mut others, mut generated_names, mut key_length) = (Vec::<Column>::new(), Vec::new(), 0);
        let mut has_deferrable_key = false;
        let operators = if is_pushed { sql::rows::<2>(local, EXTENSION_EQUALITY, &[&name])? } else { Vec::new() };
        for [column, type_name, identity, generated, primary, indexed, user_type, deferrable] in
            sql::rows(local, COLUMNS, &[&name])?
        {
            has_deferrable_key |= deferrable == "t";
            key_length += usize::from(primary == "t");
            generated_names.extend((!generated.is_empty()).then(|| column.clone()));
            others.extend(generated.is_empty().then(|| Column {
                name: quote_identifier(&column),
                type_name,
                equals: operators.iter().find(|[own, _]| *own == column).map_or("=", |[_, equals]| equals).to_owned(),
                is_always_identity: identity == "a",
                is_primary_key: primary == "t",
                is_indexed: indexed == "t",
                has_user_type: user_type == "t",
            }));
        }
        let (mut columns, is_ready) = (Vec::new(), matches!(state.as_str(), "r" | ""));
        let (generated, stored): (Vec<usize>, Vec<usize>) =
            (0..remote.columns.len()).partition(|at| generated_names.contains(&remote.columns[*at].name));
        for wanted in stored.iter().filter(|_| is_ready).map(|at| quote_identifier(&remote.columns[*at].name)) {
            let at = others.iter().position(|column| column.name == wanted);
            let at = at.ok_or_else(|| mismatch(format!("is missing replicated column: {wanted}")))?;
            columns.push(others.swap_remove(at));
        }
        let published = columns.len();
        let mut key: Vec<usize> = (0..published).filter(|at| remote.columns[stored[*at]].is_key).collect();
        let is_key_unique =
            key_length > 0 && key.iter().filter(|at| columns[**at].is_primary_key).count() == key_length;
        key.retain(|at| !is_key_unique || columns[*at].is_primary_key);
        columns.extend(others);
        let is_key_full = remote.identity == b'f' && !is_key_unique;
        let target = if kind == "p" { name.clone() } else { format!("ONLY {name}") };
        Ok(Some(Self { name, target, is_ready, columns, published, generated, key, is_key_full, has_deferrable_key }))
    }

    /// Removes the values of generated columns, which PostgreSQL 18 can send.
    pub(crate) fn drop_generated(&self, change: &mut Change) {
        for tuple in change.old.iter_mut().chain([&mut change.new]) {
            let length = tuple.len();
            self.generated.iter().rev().filter(|at| **at < length).for_each(|at| drop(tuple.remove(*at)));
        }
    }

    /// Fails if a change does not fit the table's description.
    pub(crate) fn check(&self, change: &Change) -> Result<()> {
        let new = (change.operation != Operation::Delete).then_some(&change.new);
        if change.old.iter().chain(new).any(|tuple| tuple.len() != self.published) {
            return Err(malformed("a row does not match its relation"));
        }
        let lacks_values = match change.operation {
            Operation::Insert => change.new.contains(&Value::Unchanged),
            _ if self.key.is_empty() => !self.is_key_full,
            _ => self.key.iter().any(|at| change.identity()[*at] == Value::Unchanged),
        };
        if lacks_values {
            return Err(Error::new("55000", format!("the publisher sent an incomplete row for table {}", self.name))
                .with_hint("Set REPLICA IDENTITY FULL on the publisher."));
        }
        Ok(())
    }

    /// Returns the shape and the parameters of a change's statement.
    pub(crate) fn bind<'a>(&self, change: &'a Change) -> (Shape, Vec<Option<&'a str>>) {
        let (Change { operation, new, .. }, old) = (change, change.identity());
        let key = if *operation == Operation::Insert { &[][..] } else { &self.key[..] };
        let is_kept = |at: usize| new[at] == Value::Unchanged || key.binary_search(&at).is_ok() && new[at] == old[at];
        let assigned: Vec<usize> = (0..new.len()).filter(|at| !is_kept(*at)).collect();
        let key_values = key.iter().filter_map(|at| old[*at].text()).map(Some);
        let params = assigned.iter().map(|at| new[*at].text()).chain(key_values).collect();
        let null_keys = key.iter().copied().filter(|at| old[*at] == Value::Null).collect();
        (Shape { operation: *operation, assigned, null_keys }, params)
    }

    /// Returns the statement, or `None` for an update that changes nothing.
    pub(crate) fn statement(&self, shape: &Shape) -> Option<String> {
        let (Self { name, target, columns, .. }, assigned) = (self, &shape.assigned);
        let value = |at: usize| match assigned.binary_search(&at) {
            Ok(number) => format!("${}::{}", number + 1, columns[at].type_name),
            Err(_) => columns[at].name.clone(),
        };
        let insert = |count| format!("INSERT INTO {name} ({}) OVERRIDING SYSTEM VALUE", self.names(count));
        let delete = || format!("DELETE FROM {target} WHERE {}", self.condition(shape));
        Some(match shape.operation {
            Operation::Insert if assigned.is_empty() => format!("INSERT INTO {name} DEFAULT VALUES"),
            Operation::Insert => {
                format!("{} VALUES ({})", insert(self.published), sql::list((0..self.published).map(value)))
            }
            Operation::Delete => delete(),
            Operation::Update if assigned.is_empty() => return None,
            // UPDATE cannot assign such a column.
            Operation::Update if assigned.iter().any(|at| columns[*at].is_always_identity) => {
                let values = sql::list((0..columns.len()).map(value));
                format!("WITH gone AS ({} RETURNING *) {} SELECT {values} FROM gone", delete(), insert(columns.len()))
            }
            Operation::Update => {
                let assignments =
                    sql::list(assigned.iter().map(|at| format!("{} = {}", columns[*at].name, value(*at))));
                format!("UPDATE {target} SET {assignments} WHERE {}", self.condition(shape))
            }
        })
    }

    fn condition(&self, shape: &Shape) -> String {
        let (mut terms, mut number) = (Vec::new(), shape.assigned.len());
        for at in &self.key {
            let Column { name, type_name, equals, is_indexed, has_user_type, .. } = &self.columns[*at];
            let text_of = |value: &str| match has_user_type {
                true => format!("nullif(format('%L', {value}), 'NULL')"),
                false => format!("{value}::text"),
            };
            if shape.null_keys.binary_search(at).is_ok() {
                // The text tells a NULL from a record of NULLs.
                terms.push(format!("{} IS NULL", text_of(name)));
                continue;
            }
            number += 1;
            if !self.is_key_full || *is_indexed {
                terms.push(format!("{name} {equals} ${number}::{type_name}"));
            }
            if self.is_key_full {
                // Some types have no equality, and that of others does not tell 1.0 from 1.00.
                let wanted = text_of(&format!("${number}::{type_name}"));
                terms.push(format!("{} COLLATE \"C\" = {wanted}", text_of(name)));
            }
        }
        let condition = if terms.is_empty() { "true".to_owned() } else { terms.join(" AND ") };
        // Any other key may lack a column. If it matches several rows, the writer stops.
        match self.is_key_full {
            false => condition,
            true => format!("{condition} AND ctid = (SELECT ctid FROM {} WHERE {condition} LIMIT 1)", self.target),
        }
    }

    fn names(&self, count: usize) -> String {
        sql::list(self.columns[..count].iter().map(|column| &column.name))
    }

    /// Returns the COPY statement for inserted rows, unless they have no columns.
    pub(crate) fn copy_statement(&self) -> Option<String> {
        (self.published > 0).then(|| format!("COPY {} ({}) FROM STDIN", self.name, self.names(self.published)))
    }

    /// Returns the quoted names of the columns in a change's tuples.
    pub(crate) fn published_columns(&self) -> impl Iterator<Item = &str> {
        self.columns[..self.published].iter().map(|column| column.name.as_str())
    }

    /// Names a change and its row, for the context of an error.
    pub(crate) fn describe(&self, change: &Change) -> String {
        let shown = (0..self.published).filter(|at| self.key.is_empty() || self.key.contains(at)).map(|at| {
            let text = change.identity()[at].text().unwrap_or("null");
            format!("{} = {}", self.columns[at].name, &text[..text.floor_char_boundary(VALUE_BYTES_SHOWN)])
        });
        format!("applying {} to table {}, row ({})", change.operation.keyword(), self.name, sql::list(shown))
    }
}

impl Change {
    /// Returns the tuple that has the row's key before the change.
    fn identity(&self) -> &Tuple {
        self.old.as_ref().unwrap_or(&self.new)
    }
}
