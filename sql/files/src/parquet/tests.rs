use std::path::Path;

use cairn_sql_types::Datum;
use cairn_sql_types::numeric::numeric_modifier;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;

/// Returns the directory of files written by other programs.
fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/parquet")
}

/// Reads all rows of a file's supported columns.
fn read(path: &Path) -> Result<Vec<Vec<Datum>>, SqlError> {
    let mut reader = ParquetReader::open(&path.display().to_string())?;
    let is_readable = |at: &usize| reader.relation.check_readable(&[*at]).is_ok();
    let columns: Vec<usize> = (0..reader.columns().len()).filter(is_readable).collect();
    reader.want(&columns)?;
    let mut rows = Vec::new();
    while let Some(more) = reader.batch()? {
        rows.extend(more);
    }
    Ok(rows)
}

/// Counts the rows without reading any column, as `count(*)` does.
fn count(path: &Path) -> Result<usize, SqlError> {
    let mut reader = ParquetReader::open(&path.display().to_string())?;
    reader.want(&[])?;
    let mut rows = 0;
    while let Some(more) = reader.batch()? {
        rows += more.len();
    }
    Ok(rows)
}

#[test]
fn corruption_causes_errors_and_no_panics() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("a number"));
    println!("SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("damaged.parquet");
    let (mut whole, mut damaged) = (0, 0);
    for name in ["types", "snappy", "gzip", "lz4", "encodings", "none", "duckdb"] {
        let sound = std::fs::read(fixtures().join(name).with_extension("parquet")).unwrap();
        for _ in 0..300 {
            let mut bytes = sound.clone();
            for _ in 0..random.random_range(1..4) {
                // Half of the changes are aimed at the footer, which holds the metadata.
                let start = if random.random() { 0 } else { bytes.len().saturating_sub(3000) };
                let at = random.random_range(start..bytes.len());
                bytes[at] = if random.random() { random.random() } else { bytes[at] ^ 1 << random.random_range(0..8) };
            }
            if random.random_ratio(1, 20) {
                bytes.truncate(random.random_range(0..bytes.len()));
            }
            std::fs::write(&path, &bytes).unwrap();
            for done in [read(&path).map(drop), count(&path).map(drop)] {
                match done {
                    Ok(()) => whole += 1,
                    Err(error) => {
                        damaged += 1;
                        assert_ne!(error.state(), SqlState::INTERNAL_ERROR, "{error:?}");
                        let fields = error.fields();
                        let said = format!("{} {}", fields.message, fields.context.as_deref().unwrap_or_default());
                        assert!(said.contains("damaged.parquet"), "{error:?}");
                    }
                }
            }
        }
    }
    // Corruption inside a value may go undetected.
    assert!(whole > 100 && damaged > 1000, "{whole} {damaged}");
}

#[test]
fn row_counts_are_verified() {
    for name in ["snappy", "gzip", "lz4", "encodings", "none"] {
        let path = fixtures().join(name).with_extension("parquet");
        assert_eq!((count(&path).unwrap(), read(&path).unwrap().len()), (300, 300), "{name}");
    }
}

#[test]
fn large_files_come_in_bounded_batches() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("large.parquet");
    let numeric = Type::new(TypeId::NUMERIC, numeric_modifier(30, 2).unwrap());
    let columns = [("n", TypeId::INT4.into()), ("text", TypeId::TEXT.into()), ("d", numeric)];
    let columns = ParquetColumns::new(columns.into_iter().map(|(name, ty)| (Arc::from(name), ty))).unwrap();
    let mut writer = ParquetWriter::new(&columns).unwrap();
    let mut file = Vec::new();
    let long = "x".repeat(100_000);
    let row = |n: i32| {
        let text = if n % 1000 == 0 { &long } else { "short" };
        let number = cairn_sql_types::numeric::Numeric::new(i128::from(n) - 5, 2).unwrap();
        vec![Datum::Int4(n), if n % 3 == 0 { Datum::Null } else { Datum::text(text) }, Datum::Numeric(number)]
    };
    for start in (0..200_000).step_by(1000) {
        let rows: Vec<_> = (start..start + 1000).map(row).collect();
        file.extend(writer.write(&rows).unwrap());
    }
    file.extend(writer.finish().unwrap());
    std::fs::write(&path, file).unwrap();
    let mut reader = ParquetReader::open(&path.display().to_string()).unwrap();
    reader.want(&[0, 1, 2]).unwrap();
    let mut next = 0;
    while let Some(rows) = reader.batch().unwrap() {
        assert!(rows.len() <= 1024);
        for found in rows {
            assert_eq!(format!("{found:?}"), format!("{:?}", row(next)));
            next += 1;
        }
    }
    assert_eq!(next, 200_000);
}
