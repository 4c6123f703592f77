//! tokio-postgres against the real binary: binary and text formats of every type, pipelining, transactions, retries,
//! COPY and cancellation.
//!
//! Set `CAIRN_DRIVER_PORT` to run the same checks against a running PostgreSQL server.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cairn_tests::{ENGINES, Server};
use futures::{SinkExt, StreamExt, future};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::private::BytesMut;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, IsolationLevel, NoTls, SimpleQueryMessage};

/// The server and engine on which a check runs.
#[derive(Clone, Copy)]
struct Target {
    port: u16,
    /// The `using ...` clause, or an empty string.
    using: &'static str,
}

impl Target {
    async fn connect(self) -> Client {
        let address = format!("host=127.0.0.1 port={} user=postgres dbname=postgres", self.port);
        let (client, connection) = tokio_postgres::connect(&address, NoTls).await.expect("a connection");
        tokio::spawn(connection);
        client
    }

    async fn table(self, client: &Client, name: &str, columns: &str) {
        let using = self.using;
        let text = format!("drop table if exists {name}; create table {name} ({columns}) {using}");
        client.batch_execute(&text).await.expect("a new table");
    }
}

/// Runs a check on each engine.
fn on_each_engine(check: impl AsyncFn(Target)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    if let Ok(port) = std::env::var("CAIRN_DRIVER_PORT") {
        let port = port.parse().expect("CAIRN_DRIVER_PORT is a port");
        return runtime.block_on(check(Target { port, using: "" }));
    }
    let server = Server::start(&[]);
    for engine in ENGINES {
        let using = if engine == "memtx" { "using memtx" } else { "using vinyl" };
        runtime.block_on(check(Target { port: server.port(), using }));
    }
}

/// The bytes of a value of any type, as they are on the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Wire(Vec<u8>);

impl<'a> FromSql<'a> for Wire {
    fn from_sql(_: &Type, bytes: &'a [u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Self(bytes.to_vec()))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

impl ToSql for Wire {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend_from_slice(&self.0);
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

/// Type, text as the server prints it, bytes in hexadecimal as PostgreSQL sends them.
const IMAGES: &[(&str, &str, &str)] = &[
    ("bool", "t", "01"),
    ("int2", "-2", "fffe"),
    ("int4", "258", "00000102"),
    ("int8", "-1", "ffffffffffffffff"),
    ("float4", "1.5", "3fc00000"),
    ("float8", "-0.1", "bfb999999999999a"),
    ("float8", "NaN", "7ff8000000000000"),
    ("numeric", "0", "0000000000000000"),
    ("numeric", "-12345.6789", "00030001400000040001 09291a85"),
    ("numeric", "0.00001", "0001fffe0000000503e8"),
    ("numeric", "1000000", "00010001000000000064"),
    ("numeric", "1.500", "000200000000000300011388"),
    ("numeric", "NaN", "00000000c0000000"),
    ("text", "ab", "6162"),
    ("varchar", "é", "c3a9"),
    ("bpchar", "a ", "6120"),
    ("bytea", "\\x00ff", "00ff"),
    ("date", "2000-01-01", "00000000"),
    ("date", "1999-12-31", "ffffffff"),
    ("date", "infinity", "7fffffff"),
    ("time", "00:00:01", "00000000000f4240"),
    ("timestamp", "2000-01-01 00:00:01", "00000000000f4240"),
    ("timestamp", "-infinity", "8000000000000000"),
    ("timestamptz", "2000-01-02 00:00:00+00", "000000141dd76000"),
    ("interval", "1 mon 2 days 00:00:03", "00000000002dc6c00000000200000001"),
    ("uuid", "00010203-0405-0607-0809-0a0b0c0d0e0f", "000102030405060708090a0b0c0d0e0f"),
    ("json", "{\"a\":  1}", "7b2261223a2020317d"),
    ("jsonb", "{\"a\": 1}", "017b2261223a20317d"),
    ("int4[]", "{1,NULL}", "00000001000000010000001700000002000000010000000400000001ffffffff"),
    ("text[]", "{}", "000000000000000000000019"),
    ("int2[]", "{{1},{2}}", "00000002000000000000001500000002000000010000000100000001 000000020001 000000020002"),
];

fn bytes(hexadecimal: &str) -> Wire {
    let digits: Vec<u8> = hexadecimal.bytes().filter(u8::is_ascii_hexdigit).collect();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).expect("ascii"), 16).expect("digits");
    Wire(digits.chunks(2).map(byte).collect())
}

#[test]
fn every_type_has_postgresqls_bytes() {
    on_each_engine(async |target| {
        let client = target.connect().await;
        client.batch_execute("set timezone = 'UTC'").await.expect("set");
        for (ty, text, image) in IMAGES {
            let expected = bytes(image);
            let row = client.query_one(&format!("select '{text}'::{ty}"), &[]).await.expect(ty);
            assert_eq!(row.get::<_, Wire>(0), expected, "{text}::{ty} as a result");
            let statement = client.prepare(&format!("select $1::{ty}, $1::{ty}::text")).await.expect(ty);
            let row = client.query_one(&statement, &[&expected]).await.expect(ty);
            assert_eq!(row.get::<_, Wire>(0), expected, "{text}::{ty} as a parameter");
            let printed = if *ty == "bpchar" { text.trim_end() } else { text };
            let spoken = row.get::<_, String>(1);
            let spoken = if *ty == "bool" { spoken[..1].to_owned() } else { spoken };
            assert_eq!(spoken, printed, "{ty} from a parameter as text");
            let simple = client.simple_query(&format!("select '{text}'::{ty}")).await.expect(ty);
            let value = simple.iter().find_map(|message| match message {
                SimpleQueryMessage::Row(row) => row.get(0),
                _ => None,
            });
            assert_eq!(value, Some(*text), "{ty} as text");
        }
    });
}

#[test]
fn wrong_binary_values_are_refused() {
    on_each_engine(async |target| {
        let client = target.connect().await;
        for (ty, image, state) in [
            ("bool", "0101", "22P03"),
            ("int4", "000001", "08P01"),
            ("int8", "00", "08P01"),
            ("numeric", "0001", "08P01"),
            ("numeric", "0001000000000000ffff", "22P03"),
            ("uuid", "00", "08P01"),
            ("text", "ff", "22021"),
            ("text", "00", "22021"),
            ("json", "7b", "22P02"),
            ("jsonb", "02", "XX000"),
            ("date", "7f", "08P01"),
            ("timestamp", "7ffffffffffffffe", "22008"),
            ("int4[]", "00000001", "08P01"),
            ("int4[]", "000000070000000000000017", "54000"),
            ("int4[]", "000000010000000000000017ffffffff00000001", "54000"),
        ] {
            let statement = client.prepare(&format!("select $1::{ty}")).await.expect(ty);
            let error = client.query(&statement, &[&bytes(image)]).await.expect_err(ty);
            let found = error.code().map(SqlState::code);
            // PostgreSQL reports an unknown jsonb version as an internal error. Cairn deliberately differs.
            let expected = if target.using.is_empty() || state != "XX000" { state } else { "22P03" };
            assert_eq!(found, Some(expected), "{ty} from {image}: {error:?}");
        }
        assert_eq!(client.query_one("select 1", &[]).await.expect("alive").get::<_, i32>(0), 1);
    });
}

#[test]
fn rust_values_are_stored_and_read() {
    on_each_engine(async |target| {
        let client = target.connect().await;
        let columns = "id int8 primary key, b bool, s int2, i int4, f float4, d float8, t text, v varchar(9), y bytea, \
                       at timestamptz, l text[], n int4[]";
        target.table(&client, "r_values", columns).await;
        let insert = client.prepare("insert into r_values values ($1,$2,$3,$4,$5,$6,$7,$8,$9,$10,$11,$12)").await;
        let insert = insert.expect("prepared");
        let at = UNIX_EPOCH + Duration::from_micros(1_700_000_000_123_456);
        let (list, numbers) = (vec![Some("a"), None, Some("{\"")], vec![1, -2, i32::MAX]);
        let bytes: Vec<u8> = (0..=255).collect();
        client
            .execute(
                &insert,
                &[&1_i64, &true, &-5_i16, &7_i32, &1.25_f32, &-1e300_f64, &"é", &"v", &bytes, &at, &list, &numbers],
            )
            .await
            .expect("inserted");
        let none: Option<i32> = None;
        let nulls = client
            .execute("insert into r_values (id, i, t) values ($1, $2, $3)", &[&2_i64, &none, &None::<String>])
            .await;
        assert_eq!(nulls.expect("inserted"), 1);
        let row = client.query_one("select * from r_values where id = $1", &[&1_i64]).await.expect("a row");
        assert!(row.get::<_, bool>("b"));
        assert_eq!((row.get::<_, i16>("s"), row.get::<_, i32>("i")), (-5, 7));
        assert_eq!((row.get::<_, f32>("f"), row.get::<_, f64>("d")), (1.25, -1e300));
        assert_eq!((row.get::<_, &str>("t"), row.get::<_, &str>("v")), ("é", "v"));
        assert_eq!(row.get::<_, Vec<u8>>("y"), bytes);
        assert_eq!(row.get::<_, SystemTime>("at"), at);
        assert_eq!(row.get::<_, Vec<Option<&str>>>("l"), list);
        assert_eq!(row.get::<_, Vec<i32>>("n"), numbers);
        let row = client.query_one("select * from r_values where id = $1", &[&2_i64]).await.expect("a row");
        assert!((1..12).all(|column| row.get::<_, Option<Wire>>(column).is_none()));
    });
}

#[test]
fn batches_are_pipelined() {
    on_each_engine(async |target| {
        let client = Arc::new(target.connect().await);
        target.table(&client, "r_batch", "id int primary key, name text").await;
        let insert = client.prepare("insert into r_batch values ($1, $2)").await.expect("prepared");
        let rows: Vec<(i32, String)> = (0..1000).map(|id| (id, format!("name {id}"))).collect();
        let inserts = rows.iter().map(|(id, name)| {
            let (client, insert) = (client.clone(), insert.clone());
            async move { client.execute(&insert, &[id, name]).await }
        });
        for inserted in future::join_all(inserts).await {
            assert_eq!(inserted.expect("inserted"), 1);
        }
        let rows = client.query_raw("select id from r_batch order by id", None::<i32>).await.expect("rows");
        let ids: Vec<i32> = rows.map(|row| row.expect("a row").get::<_, i32>(0)).collect().await;
        assert_eq!(ids, (0..1000).collect::<Vec<_>>());
    });
}

#[test]
fn transactions_roll_back_and_savepoints_nest() {
    on_each_engine(async |target| {
        let mut client = target.connect().await;
        target.table(&client, "r_nested", "id int primary key").await;
        let transaction = client.transaction().await.expect("begun");
        transaction.execute("insert into r_nested values (1)", &[]).await.expect("inserted");
        transaction.rollback().await.expect("rolled back");
        let mut transaction = client.transaction().await.expect("begun");
        transaction.execute("insert into r_nested values (2)", &[]).await.expect("inserted");
        let inner = transaction.savepoint("inside").await.expect("a savepoint");
        inner.execute("insert into r_nested values (3)", &[]).await.expect("inserted");
        let error = inner.execute("insert into r_nested values (2)", &[]).await.expect_err("a duplicate");
        assert_eq!(error.code(), Some(&SqlState::UNIQUE_VIOLATION));
        let fields = error.as_db_error().expect("the server's error");
        assert_eq!((fields.constraint(), fields.table()), (Some("r_nested_pkey"), Some("r_nested")));
        inner.rollback().await.expect("rolled back");
        let inner = transaction.transaction().await.expect("a savepoint");
        inner.execute("insert into r_nested values (4)", &[]).await.expect("inserted");
        inner.commit().await.expect("released");
        transaction.commit().await.expect("committed");
        let ids = client.query("select id from r_nested order by id", &[]).await.expect("rows");
        assert_eq!(ids.iter().map(|row| row.get(0)).collect::<Vec<i32>>(), [2, 4]);
        // A transaction that is dropped rolls back.
        let transaction = client.transaction().await.expect("begun");
        transaction.execute("delete from r_nested", &[]).await.expect("deleted");
        drop(transaction);
        let count = client.query_one("select count(*) from r_nested", &[]).await.expect("a row");
        assert_eq!(count.get::<_, i64>(0), 2);
    });
}

#[test]
fn a_serialization_failure_is_retried() {
    on_each_engine(async |target| {
        let (mut one, mut two) = (target.connect().await, target.connect().await);
        target.table(&one, "r_skew", "id int primary key, value int not null").await;
        one.batch_execute("insert into r_skew values (1, 10), (2, 20)").await.expect("inserted");
        let first = copying(&mut one, 1, 2).await.expect("there is no conflict");
        let second = copying(&mut two, 2, 1).await.expect("there is no conflict");
        first.commit().await.expect("the first one wins");
        let error = second.commit().await.expect_err("the second one read what the first one wrote");
        assert_eq!(error.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE));
        let again = copying(&mut two, 2, 1).await.expect("there is no conflict");
        again.commit().await.expect("the second try");
        let values = one.query("select value from r_skew order by id", &[]).await.expect("rows");
        assert_eq!(values.iter().map(|row| row.get(0)).collect::<Vec<i32>>(), [10, 10]);
    });
}

/// A serializable transaction, not yet committed, that wrote what it read.
async fn copying(
    client: &mut Client,
    from: i32,
    to: i32,
) -> Result<tokio_postgres::Transaction<'_>, tokio_postgres::Error> {
    let builder = client.build_transaction().isolation_level(IsolationLevel::Serializable);
    let transaction = builder.start().await?;
    let value: i32 = transaction.query_one("select value from r_skew where id = $1", &[&from]).await?.get(0);
    transaction.execute("update r_skew set value = $1 where id = $2", &[&value, &to]).await?;
    Ok(transaction)
}

#[test]
fn portals_give_rows_in_portions() {
    on_each_engine(async |target| {
        let mut client = target.connect().await;
        let transaction = client.transaction().await.expect("begun");
        let query = "select g from generate_series(1, $1::int) g order by g";
        let portal = transaction.bind(query, &[&10]).await.expect("bound");
        let mut portions = Vec::new();
        loop {
            let rows = transaction.query_portal(&portal, 4).await.expect("rows");
            if rows.is_empty() {
                break;
            }
            portions.push(rows.iter().map(|row| row.get(0)).collect::<Vec<i32>>());
        }
        assert_eq!(portions, [vec![1, 2, 3, 4], vec![5, 6, 7, 8], vec![9, 10]]);
    });
}

#[test]
fn copy_goes_in_and_out() {
    on_each_engine(async |target| {
        let client = target.connect().await;
        target.table(&client, "r_copy", "id int primary key, name text").await;
        let sink = client.copy_in::<_, &[u8]>("copy r_copy from stdin (format csv)").await.expect("begun");
        futures::pin_mut!(sink);
        for part in [&b"1,o"[..], b"ne\n2,\n3,\"a,\"\"b\"", b"\n"] {
            sink.send(part).await.expect("sent");
        }
        assert_eq!(sink.finish().await.expect("copied"), 3);
        let out = client.copy_out("copy (select * from r_copy order by id) to stdout").await.expect("begun");
        let parts: Vec<_> = out.map(|part| part.expect("data")).collect().await;
        assert_eq!(parts.concat(), b"1\tone\n2\t\\N\n3\ta,\"b\n");
        // A sink that is dropped unfinished copies nothing.
        let unfinished = client.copy_in::<_, &[u8]>("copy r_copy from stdin").await.expect("begun");
        drop(unfinished);
        let count = client.query_one("select count(*) from r_copy", &[]).await.expect("a row");
        assert_eq!(count.get::<_, i64>(0), 3);
    });
}

#[test]
fn a_long_query_is_cancelled() {
    on_each_engine(async |target| {
        let client = target.connect().await;
        for query in
            ["select pg_sleep(60)", "select count(*) from generate_series(1,1000000) a, generate_series(1,1000000) b"]
        {
            let (token, watcher) = (client.cancel_token(), target.connect().await);
            tokio::spawn(async move {
                let running = "select from pg_stat_activity where state = 'active' and query = $1";
                while watcher.execute(running, &[&query]).await.expect("the view") == 0 {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                token.cancel_query(NoTls).await.expect("asked");
            });
            let error = client.batch_execute(query).await.expect_err("cancelled");
            assert_eq!(error.code(), Some(&SqlState::QUERY_CANCELED));
        }
        assert_eq!(client.query_one("select 1", &[]).await.expect("usable").get::<_, i32>(0), 1);
    });
}

#[test]
fn several_statements_in_one_query() {
    on_each_engine(async |target| {
        let client = target.connect().await;
        target.table(&client, "r_several", "id int primary key").await;
        let messages = client
            .simple_query("insert into r_several values (1), (2); select id from r_several order by id; select 'x'");
        let messages = messages.await.expect("answered");
        let shape: Vec<String> = messages.iter().map(shape).collect();
        assert_eq!(shape, ["complete 2", "columns", "row 1", "row 2", "complete 2", "columns", "row x", "complete 1"]);
        let error = client.simple_query("insert into r_several values (3); select 1/0").await.expect_err("divided");
        assert_eq!(error.code(), Some(&SqlState::DIVISION_BY_ZERO));
        let count = client.query_one("select count(*) from r_several", &[]).await.expect("a row");
        assert_eq!(count.get::<_, i64>(0), 2, "one Query is one transaction");
    });
}

fn shape(message: &SimpleQueryMessage) -> String {
    match message {
        SimpleQueryMessage::Row(row) => format!("row {}", row.get(0).unwrap_or("null")),
        SimpleQueryMessage::CommandComplete(count) => format!("complete {count}"),
        SimpleQueryMessage::RowDescription(_) => "columns".to_owned(),
        _ => "other".to_owned(),
    }
}
