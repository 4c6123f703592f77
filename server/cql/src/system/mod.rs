//! The tables from which drivers learn the topology and the schema. They have the layout of Cassandra 4.0.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use cairn_cql_protocol::ast::{Command, Ddl, Options, Statement};
use cairn_cql_protocol::parser::parse;
use cairn_cql_protocol::response::CQL_VERSION;
use cairn_sql_access::{ClientAddress, Session};

use crate::schema::definition::TableDefinition;
use crate::schema::{Keyspace, Kind, Origin, Schema, Table, options};
use crate::sql::comma_list;
use crate::{Result, Server, Value, cluster, digest};

/// The values of a row by column name. A table takes those that it has.
type Record = Vec<(&'static str, Value)>;

pub(crate) fn keyspaces() -> BTreeMap<String, Keyspace> {
    thread_local!(static KEYSPACES: BTreeMap<String, Keyspace> = define().expect("the system tables are valid"));
    KEYSPACES.with(Clone::clone)
}

fn define() -> Option<BTreeMap<String, Keyspace>> {
    let mut keyspaces = BTreeMap::<String, Keyspace>::new();
    let option_columns = comma_list(
        options::of_table(&Options::new()).flatten().map(|own| format!("{} {}", own.0, own.1.frozen_name())),
    );
    let replication = serde_json::json!({"class": "org.apache.cassandra.locator.LocalStrategy"});
    for text in include_str!("tables.cql").replace("@options", &option_columns).split(';') {
        let Statement::Command(command) = parse(text).ok()?.statement else { return None };
        let Command::Ddl { ddl: Ddl::CreateTable(name, declared), .. } = *command else { return None };
        let keyspace = keyspaces.entry(name.keyspace?).or_insert_with_key(|name| {
            let options = Options::from([("replication".to_owned(), replication.clone())]);
            Keyspace { name: name.clone(), options, is_system: true, ..Keyspace::default() }
        });
        let table =
            Table::new(keyspace, &name.name, Origin::System, TableDefinition::declare(keyspace, &declared).ok()?, &[])
                .ok()?;
        keyspace.tables.insert(name.name, table.into());
    }
    Some(keyspaces)
}

pub(crate) async fn rows(
    server: &Server,
    session: &mut Session,
    client: ClientAddress,
    schema: &Schema,
    table: &Table,
) -> Result<Vec<Vec<Value>>> {
    let own = &server.options;
    let records: Vec<Record> = match (table.keyspace.as_str(), table.name.as_str()) {
        ("system", "local") => {
            let address = client.server.filter(|_| own.advertised.ip().is_unspecified()).unwrap_or(own.advertised);
            vec![instance(server, &own.instance, address, schema)]
        }
        ("system", "IndexInfo") => schema.keyspaces.values().flat_map(built_indexes).collect(),
        ("system", _) => cluster::peers(server, session)
            .await?
            .iter()
            .map(|peer| instance(server, &peer.0, peer.1, schema))
            .collect(),
        ("system_schema", name) => schema.keyspaces.values().flat_map(|keyspace| of_keyspace(name, keyspace)).collect(),
        _ => Vec::new(),
    };
    let value = |record: &Record, name: &str| {
        record.iter().find(|own| own.0 == name).map(|own| own.1.clone()).unwrap_or_default()
    };
    Ok(records.iter().map(|record| table.columns.iter().map(|column| value(record, &column.name)).collect()).collect())
}

fn instance(server: &Server, name: &str, address: SocketAddr, schema: &Schema) -> Record {
    let cluster = server.options.cluster.as_str();
    let id = digest(&[cluster.as_bytes(), name.as_bytes()]);
    let tokens: BTreeSet<String> = server.ring.tokens(name, id).iter().map(i64::to_string).collect();
    let mut record: Record = vec![
        ("key", "local".into()),
        ("bootstrapped", "COMPLETED".into()),
        ("cluster_name", cluster.into()),
        ("cql_version", CQL_VERSION.into()),
        ("data_center", "datacenter1".into()),
        ("host_id", Value::Uuid(id)),
        ("native_protocol_version", "4".into()),
        ("partitioner", "org.apache.cassandra.dht.Murmur3Partitioner".into()),
        ("rack", "rack1".into()),
        ("release_version", "4.0.0".into()),
        ("schema_version", Value::Uuid(schema.version)),
        ("tokens", Value::Items(tokens.into_iter().map(Value::from).collect())),
    ];
    let (ip, port) = (Value::from(address.ip().to_canonical()), Value::Int(address.port().into()));
    record.extend(
        ["peer", "broadcast_address", "listen_address", "native_address", "rpc_address"].map(|name| (name, ip.clone())),
    );
    record.extend(
        ["peer_port", "broadcast_port", "listen_port", "native_port", "rpc_port"].map(|name| (name, port.clone())),
    );
    record
}

/// Returns a keyspace's rows in `IndexInfo`, whose column `table_name` has the name of the keyspace.
fn built_indexes(keyspace: &Keyspace) -> Vec<Record> {
    let names = keyspace.tables.values().flat_map(|table| &table.definition.indexes).map(|index| &index.name);
    names.map(|name| vec![("table_name", Value::from(&keyspace.name)), ("index_name", Value::from(name))]).collect()
}

/// Returns a keyspace's rows in a table of `system_schema`.
fn of_keyspace(system_table: &str, keyspace: &Keyspace) -> Vec<Record> {
    let own = &keyspace.options;
    let mut records: Vec<Record> = match system_table {
        "keyspaces" => {
            vec![vec![("durable_writes", options::durable_writes(own)), ("replication", options::replication(own))]]
        }
        "types" => Vec::from_iter(keyspace.types.iter().map(|(ty, definition)| {
            let (names, types) =
                definition.fields.iter().map(|field| (Value::from(&field.name), Value::from(&field.ty))).unzip();
            vec![
                ("type_name", Value::from(&ty.name)),
                ("field_names", Value::Items(names)),
                ("field_types", Value::Items(types)),
            ]
        })),
        _ => keyspace.tables.values().flat_map(|table| of_table(system_table, table)).collect(),
    };
    records.iter_mut().for_each(|record| record.push(("keyspace_name", Value::from(&keyspace.name))));
    records
}

fn of_table(system_table: &str, table: &Table) -> Vec<Record> {
    let mut records: Vec<Record> = match system_table {
        "tables" => {
            let flags =
                ["compound"].into_iter().chain(table.has_counters.then_some("counter")).map(Value::from).collect();
            let mut record =
                vec![("flags", Value::Items(flags)), ("id", Value::Uuid(digest(&[table.rows.name.as_bytes()])))];
            record.extend(options::of_table(&table.definition.options).flatten().map(|(name, _, value)| (name, value)));
            vec![record]
        }
        "columns" => (0..table.columns.len()).map(|at| column(table, at)).collect(),
        "indexes" => Vec::from_iter(table.definition.indexes.iter().map(|index| {
            let options = Value::Map(vec![("target".into(), index.target().into())]);
            vec![("index_name", Value::from(&index.name)), ("kind", "COMPOSITES".into()), ("options", options)]
        })),
        _ => Vec::new(),
    };
    records.iter_mut().for_each(|record| record.push(("table_name", Value::from(&table.name))));
    records
}

fn column(table: &Table, at: usize) -> Record {
    let column = &table.columns[at];
    let (kind, position, order) = match column.kind {
        Kind::PartitionKey => ("partition_key", at as i64, "none"),
        Kind::Clustering => {
            ("clustering", (at - table.partition_len) as i64, if column.is_descending { "desc" } else { "asc" })
        }
        Kind::Static => ("static", -1, "none"),
        Kind::Regular => ("regular", -1, "none"),
    };
    vec![
        ("column_name", Value::from(&column.name)),
        ("column_name_bytes", Value::Bytes(column.name.as_bytes().into())),
        ("clustering_order", order.into()),
        ("kind", kind.into()),
        ("position", Value::Int(position)),
        ("type", column.type_name().into()),
    ]
}
