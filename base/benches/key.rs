//! Cost of encoding and decoding one key in the order-preserving key format.

use std::hint::black_box;

use cairn_base::key::{KeyOrder, KeyReader, KeyWriter, NumericKey};
use criterion::{Criterion, criterion_group, criterion_main};

const ASC: KeyOrder = KeyOrder::ASC;

/// Measures `encode` into a reused buffer, and `decode` of its output.
fn round_trip<T>(
    criterion: &mut Criterion,
    name: &str,
    encode: impl Fn(&mut KeyWriter<'_>),
    mut decode: impl FnMut(&mut KeyReader<'_>) -> T,
) {
    let mut key = Vec::new();
    encode(&mut KeyWriter::new(&mut key));
    let mut buffer = Vec::with_capacity(key.len());
    criterion.bench_function(&format!("key/encode/{name}"), |bencher| {
        bencher.iter(|| {
            buffer.clear();
            encode(&mut KeyWriter::new(&mut buffer));
            black_box(buffer.as_slice()).len()
        });
    });
    criterion.bench_function(&format!("key/decode/{name}"), |bencher| {
        bencher.iter(|| decode(&mut KeyReader::new(black_box(key.as_slice()))));
    });
}

fn benches(criterion: &mut Criterion) {
    round_trip(criterion, "bigint", |key| key.put_i64(black_box(4711), ASC), |key| key.take_i64(ASC).expect("decode"));
    round_trip(
        criterion,
        "numeric",
        |key| key.put_numeric(&NumericKey::from_parts(black_box(123_456_789), 2), ASC),
        |key| key.take_numeric(ASC).expect("decode"),
    );
    round_trip(
        criterion,
        "three_integers",
        |key| black_box([1, 7, 3001]).into_iter().for_each(|column| key.put_i32(column, ASC)),
        |key| [(); 3].map(|()| key.take_i32(ASC).expect("decode")),
    );
    // The codec escapes zero bytes, so a value of zeros is its worst case.
    for (name, value) in [("text_16", vec![b'x'; 16]), ("text_256", vec![b'x'; 256]), ("zeros_256", vec![0; 256])] {
        let mut decoded = Vec::new();
        round_trip(
            criterion,
            name,
            |key| key.put_bytes(black_box(value.as_slice()), ASC),
            |key| {
                decoded.clear();
                key.take_bytes_into(ASC, &mut decoded).expect("decode");
                black_box(decoded.as_slice()).len()
            },
        );
    }
}

criterion_group!(all, benches);
criterion_main!(all);
