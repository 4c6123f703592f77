//! Tests with random and extreme input.

use std::sync::Arc;

use cairn_sql_parser::files::{FileCall, FileFormat, FileRelation};
use cairn_sql_types::kernel::{EvalContext, EvalSettings, Function, Host};
use cairn_sql_types::{Datum, SqlError, TypeId};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::Relation;

struct NoHost;

impl Host for NoHost {
    fn call(&self, _: &'static Function, _: &EvalContext<'_>, _: &[Datum]) -> Result<Datum, SqlError> {
        Err(SqlError::internal("no host in this test"))
    }
    fn reg_out(&self, _: TypeId, _: u32) -> Option<String> {
        None
    }
    fn reg_in(&self, _: TypeId, _: &str) -> Result<u32, SqlError> {
        Err(SqlError::internal("no host in this test"))
    }
    fn clock(&self) -> i64 {
        0
    }
    fn random(&self) -> u64 {
        0
    }
}

/// Reads a file to its end and returns the number of rows.
fn read(bytes: &[u8]) -> Result<usize, SqlError> {
    let place = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(place.path(), bytes).expect("write it");
    let names = vec![Arc::from(place.path().to_string_lossy())];
    let call = FileCall { format: FileFormat::Csv, names, options: Vec::new(), columns: None };
    let relation = Arc::new(Relation::inspect(&call)?);
    let all: Vec<usize> = (0..relation.columns().len()).collect();
    let context = EvalContext { settings: &EvalSettings::default(), host: &NoHost };
    let mut rows = relation.open(&all, &context)?;
    let mut count = 0;
    while let Some(batch) = rows.next(&context, &|| Ok(()))? {
        count += batch.len();
    }
    Ok(count)
}

#[test]
fn random_fragments_yield_rows_or_errors() {
    const PIECES: [&[u8]; 32] = [
        b",",
        b";",
        b"\t",
        b"|",
        b"\n",
        b"\r",
        b"\r\n",
        b"\n\n",
        b"\"",
        b"\"\"",
        b"\",",
        b" ",
        b"id",
        b"name",
        b"1",
        b"1,5",
        b"1.234",
        b"-",
        b"1e5",
        b"NaN",
        b"true",
        b"2026-12-31",
        b"31/12/2026",
        b"12:30",
        b"Z",
        b"+02:00",
        b"\xc3\xbc",
        b"\xfc",
        b"\0",
        b"\xff\xfe",
        b"sep=",
        b"\xe2\x80\x99",
    ];
    let mut random = StdRng::seed_from_u64(4327);
    let mut whole = 0;
    for _ in 0..3000 {
        let count = random.random_range(0..60);
        let bytes: Vec<u8> = (0..count).flat_map(|_| *PIECES.choose(&mut random).expect("some")).copied().collect();
        whole += usize::from(read(&bytes).is_ok());
    }
    assert!(whole > 100, "{whole} could be read");
}

#[test]
fn extreme_shapes_are_read_or_refused() {
    let wide = "a,".repeat(200_000) + "\n" + &"1,".repeat(200_000);
    let long = "x".repeat(3 << 20) + "\n1\n";
    let open = "a,b\n1,\"".to_owned() + &"x,1\n".repeat(1 << 20);
    assert_eq!(read(wide.as_bytes()).unwrap_err().state().as_str(), "54011");
    assert_eq!(read(long.as_bytes()).map_err(|error| error.to_string()), Ok(1));
    assert_eq!(read(open.as_bytes()).unwrap_err().state().as_str(), "22P04");
}
