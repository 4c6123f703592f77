//! CQL's decoders. The input is tried as a frame, as a statement, and as a type followed by a newline and a value in
//! binary or JSON. An accepted value must survive its binary and its stored form, and sort keys must order its elements.

use cairn_cql_protocol::error::Error;
use cairn_cql_protocol::frame::{Compression, HEADER_BYTES, Header};
use cairn_cql_protocol::parser::{parse, parse_type};
use cairn_cql_protocol::request::{Control, Request};
use cairn_cql_protocol::types::Type;
use cairn_cql_protocol::value::json::{self, Dialect};
use cairn_cql_protocol::value::{self, Value};

const BODY_BYTES_MAX: usize = 64 << 10;

/// Runs one input.
pub fn run(bytes: &[u8]) {
    if let Some((header, body)) = Header::read(bytes).zip(bytes.get(HEADER_BYTES..)) {
        let _ = (header.check(BODY_BYTES_MAX), Control::decode(&header, body), Request::decode(&header, body));
        for compression in [Compression::Lz4, Compression::Snappy] {
            assert!(compression.decompress(body, BODY_BYTES_MAX).unwrap_or_default().len() <= BODY_BYTES_MAX);
        }
    }
    if let Err(error) = parse(&String::from_utf8_lossy(bytes)) {
        assert!(error.to_response(false).body.len() <= BODY_BYTES_MAX);
    }
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return };
    let (name, encoded) = (parse_type(&String::from_utf8_lossy(&bytes[..end])), &bytes[end + 1..]);
    let Ok(ty) = name.and_then(|name| Type::resolve(&name, &|_| Err(Error::unsupported("a user type")))) else {
        return;
    };
    let values = [value::decode(encoded, &ty), json::parse(&String::from_utf8_lossy(encoded), &ty, Dialect::Client)];
    values.iter().flatten().filter(|own| own.is_present()).for_each(|own| check_value(own, &ty));
}

fn check_value(own: &Value, ty: &Type) {
    assert_eq!(value::decode(&value::to_bytes(own, ty), ty).expect("its binary form is valid"), *own);
    let stored = json::print(own, ty, Dialect::Stored);
    assert_eq!(json::parse(&stored, ty, Dialect::Stored).expect("its stored form is valid"), *own);
    let sort_key = |item: &Value| {
        let mut key = Vec::new();
        item.put_sort_key(&mut key).ok().map(|()| key)
    };
    for pair in own.items().windows(2).filter(|_| ty.is_collection()) {
        if let Some((a, b)) = sort_key(&pair[0]).zip(sort_key(&pair[1])) {
            assert_eq!(a.cmp(&b), pair[0].cmp(&pair[1]), "{pair:?}");
        }
    }
}
