//! Keys that are distinct in Cassandra but equal in SQL. A statement that would confuse them is refused.

use cairn_sql_access::Session;

use crate::schema::{Origin, Table};
use crate::sql::Conditions;
use crate::{Error, Result, Type, Value};

/// Refuses a negative zero in a key, which SQL takes for zero.
pub(crate) fn check_zeros(table: &Table, keys: &[Vec<Value>]) -> Result<()> {
    let is_negative_zero = |value: &Value| matches!(value, Value::Float(own) if *own == 0.0 && own.is_sign_negative());
    match table.origin == Origin::Cql && keys.iter().flatten().any(is_negative_zero) {
        true => Err(Error::unsupported("-0.0 in a primary key")),
        false => Ok(()),
    }
}

/// Returns whether the table's statements need [`check_scales`].
pub(crate) fn has_decimal_partition_key(table: &Table) -> bool {
    table.origin == Origin::Cql && table.columns[..table.partition_len].iter().any(|column| column.ty == Type::Decimal)
}

/// Refuses a key whose partition is stored with another scale, as `2.0` is beside `2.00`.
pub(crate) async fn check_scales(session: &mut Session, table: &Table, key: &[Value]) -> Result<()> {
    let partition = &key[..table.partition_len];
    let differ =
        |pair: (&Value, &Value)| matches!(pair, (Value::Decimal(a), Value::Decimal(b)) if a.scale() != b.scale());
    for store in std::iter::once(&table.rows).chain(&table.statics) {
        let mut conditions = Conditions::default();
        store.restrict_prefix(&mut conditions, &store.encode_key(0, partition)?);
        if let Some(datums) = store.scan_keys(session, &conditions, 1).await?.first()
            && partition.iter().zip(&store.decode_key(datums)?).any(differ)
        {
            return Err(Error::unsupported("a decimal partition key that differs from a stored one only in its scale"));
        }
    }
    Ok(())
}
