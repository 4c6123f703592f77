//! `DESCRIBE`, which returns the statements that would create the objects again.

use cairn_cql_protocol::ast::Describe;
use cairn_cql_protocol::parser::quote;
use cairn_cql_protocol::response::{Metadata, Response};
use cairn_cql_protocol::value::text;

use crate::schema::{Column, Keyspace, Kind, Namespace, Table, options};
use crate::sql::comma_list;
use crate::{Result, Type, Value, invalid};

const COLUMNS: [&str; 4] = ["keyspace_name", "type", "name", "create_statement"];

/// The values of [`COLUMNS`].
type Object = [String; 4];

pub(crate) fn run(what: &Describe, names: Namespace<'_>, cluster: &str) -> Result<Response> {
    let keyspaces = names.schema.keyspaces.values();
    let found: Vec<Object> = match what {
        Describe::Cluster => {
            let row = [cluster, "Murmur3Partitioner", "SimpleSnitch", ""].map(str::to_owned);
            return Ok(respond(&["cluster", "partitioner", "snitch"], vec![row]));
        }
        Describe::Names(kind) => {
            let listed =
                keyspaces.filter(|own| *kind == "keyspace" || names.current.is_empty() || own.name == names.current);
            return Ok(respond(&COLUMNS[..3], listed.flat_map(objects).filter(|object| object[1] == *kind).collect()));
        }
        Describe::Schema { includes_system } => keyspaces
            .filter(|own| *includes_system || !own.is_system && !own.options.is_empty())
            .flat_map(objects)
            .collect(),
        Describe::Keyspace { name, includes_contents } => {
            let keyspace = names.schema.keyspace(names.keyspace_name(name.as_deref())?)?;
            objects(keyspace).into_iter().take(if *includes_contents { usize::MAX } else { 1 }).collect()
        }
        Describe::Object(None, name) if name.keyspace.is_none() && names.schema.keyspaces.contains_key(&name.name) => {
            objects(names.schema.keyspace(&name.name)?)
        }
        Describe::Object(None | Some("table"), name) if names.table(name).is_ok() => table_objects(names.table(name)?),
        Describe::Object(kind, name) => {
            let keyspace = names.keyspace_of(name)?;
            let is_wanted =
                |object: &Object| object[2] == quote(&name.name) && kind.is_none_or(|kind| object[1] == kind);
            let Some(object) = objects(keyspace).into_iter().skip(1).find(is_wanted) else {
                invalid!("'{}' not found in keyspace '{}'", name.name, keyspace.name)
            };
            vec![object]
        }
    };
    Ok(respond(&COLUMNS, found))
}

fn respond(names: &[&str], objects: Vec<Object>) -> Response {
    let columns = names.iter().map(|name| (name.to_string(), Type::Text)).collect();
    let rows: Vec<Vec<Value>> = objects.into_iter().map(|object| object.map(Value::from).into()).collect();
    Response::rows(&Metadata { keyspace: "system".to_owned(), table: "describe".to_owned(), columns }, &rows)
}

fn constant(value: &Value, ty: &Type) -> String {
    match value {
        Value::Text(text) => format!("'{}'", text.replace('\'', "''")),
        Value::Map(entries) => {
            let entries = entries.iter().map(|(key, value)| format!("{}: {}", constant(key, ty), constant(value, ty)));
            format!("{{{}}}", comma_list(entries))
        }
        _ => text::print(value, ty),
    }
}

fn objects(keyspace: &Keyspace) -> Vec<Object> {
    let (name, own) = (quote(&keyspace.name), &keyspace.options);
    let [replication, durable] =
        [options::replication(own), options::durable_writes(own)].map(|value| constant(&value, &Type::Text));
    let tier = options::tier(own)
        .map(|tier| format!(" AND tier = {}", constant(&tier.into(), &Type::Text)))
        .unwrap_or_default();
    let create =
        format!("CREATE KEYSPACE {name} WITH replication = {replication} AND durable_writes = {durable}{tier};");
    let mut objects = vec![[name.clone(), "keyspace".to_owned(), name.clone(), create]];
    for (ty, definition) in &keyspace.types {
        let fields: Vec<_> =
            definition.fields.iter().map(|field| format!("    {} {}", quote(&field.name), field.ty)).collect();
        let create = format!("CREATE TYPE {name}.{} (\n{}\n);", quote(&ty.name), fields.join(",\n"));
        objects.push([name.clone(), "type".to_owned(), quote(&ty.name), create]);
    }
    objects.extend(keyspace.tables.values().flat_map(|table| table_objects(table)));
    objects
}

fn table_objects(table: &Table) -> Vec<Object> {
    let (keyspace, name) = (quote(&table.keyspace), quote(&table.name));
    let clustering = &table.columns[table.partition_len..table.key_len];
    let order =
        comma_list(clustering.iter().map(|own| quote(&own.name) + if own.is_descending { " DESC" } else { " ASC" }));
    let mut clauses = Vec::from_iter((!order.is_empty()).then(|| format!("CLUSTERING ORDER BY ({order})")));
    for (option, ty, value) in options::of_table(&table.definition.options).flatten() {
        clauses.extend(
            table.definition.options.contains_key(option).then(|| format!("{option} = {}", constant(&value, &ty))),
        );
    }
    let with = if clauses.is_empty() { "" } else { " WITH " };
    let create = format!(
        "CREATE TABLE {keyspace}.{name} (\n    {}\n){with}{};",
        columns(table).join(",\n    "),
        clauses.join("\n    AND ")
    );
    let mut objects = vec![[keyspace.clone(), "table".to_owned(), name.clone(), create]];
    for index in &table.definition.indexes {
        let create = format!("CREATE INDEX {} ON {keyspace}.{name} ({});", quote(&index.name), index.target());
        objects.push([keyspace.clone(), "index".to_owned(), quote(&index.name), create]);
    }
    objects
}

fn columns(table: &Table) -> Vec<String> {
    let declare = |own: &Column| {
        format!("{} {}{}", quote(&own.name), own.type_name(), if own.kind == Kind::Static { " static" } else { "" })
    };
    let mut lines: Vec<String> = table.columns.iter().map(declare).collect();
    let mut key: Vec<String> = table.columns[..table.key_len].iter().map(|column| quote(&column.name)).collect();
    if table.partition_len > 1 {
        key[0].insert(0, '(');
        key[table.partition_len - 1].push(')');
    }
    if key.len() == 1 {
        lines[0] += " PRIMARY KEY"
    } else {
        lines.push(format!("PRIMARY KEY ({})", key.join(", ")))
    }
    lines
}
