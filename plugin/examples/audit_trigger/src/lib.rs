//! A trigger that records each changed value, in the transaction that changes it.

use cairn_plugin::{Host, Plugin, Result, Trigger, Value};

const INSERT: &str =
    "INSERT INTO audit_changes (table_name, operation, column_name, old, new) VALUES ($1, $2, $3, $4, $5)";

/// Registers the handler.
pub fn register(plugin: &mut Plugin) {
    plugin.trigger("record", record);
}
cairn_plugin::export!(register);

async fn record(host: &mut Host, trigger: Trigger) -> Result<Option<Vec<Value>>> {
    for (position, column) in trigger.columns.iter().enumerate() {
        let [old, new] = [&trigger.old, &trigger.new].map(|row| match row.as_ref().map(|row| &row[position]) {
            Some(Value::Bytes(bytes)) => bytes.escape_ascii().to_string().into(),
            value => value.cloned().into(),
        });
        if old != new {
            let [table, operation, column] =
                [&trigger.table, &trigger.operation, column].map(|text| Value::from(text.as_str()));
            host.execute(INSERT, [table, operation, column, old, new]).await?;
        }
    }
    Ok(trigger.new.or(trigger.old))
}
