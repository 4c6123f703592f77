//! The functions of `uuid-ossp` and `pgcrypto` that applications commonly call in defaults and migrations. They are
//! available even without CREATE EXTENSION.

use hmac::{EagerHash, Hmac, KeyInit, Mac};
use md5::Md5;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::functions::misc::random_uuid;
use crate::kernel::EvalContext;
use crate::secret;

/// A hash algorithm that pgcrypto's `digest` and `hmac` accept.
struct Algorithm {
    digest: fn(&[u8]) -> Vec<u8>,
    /// Takes the data, then the key.
    hmac: fn(&[u8], &[u8]) -> Vec<u8>,
}

impl Algorithm {
    fn of<D: EagerHash>() -> Self {
        Self {
            digest: |data| D::digest(data).to_vec(),
            hmac: |data, key| {
                let mac = Hmac::<D>::new_from_slice(key).expect("HMAC accepts keys of any length");
                mac.chain_update(data).finalize().into_bytes().to_vec()
            },
        }
    }
}

/// Looks up an algorithm by its case-insensitive name.
fn algorithm(name: &str) -> Result<Algorithm, SqlError> {
    Ok(match name.to_ascii_lowercase().as_str() {
        "md5" => Algorithm::of::<Md5>(),
        "sha1" => Algorithm::of::<Sha1>(),
        "sha224" => Algorithm::of::<Sha224>(),
        "sha256" => Algorithm::of::<Sha256>(),
        "sha384" => Algorithm::of::<Sha384>(),
        "sha512" => Algorithm::of::<Sha512>(),
        _ => {
            let message = format!("Cannot use \"{name}\": No such hash algorithm");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    })
}

fn digest(data: &[u8], name: &str) -> Result<Vec<u8>, SqlError> {
    Ok((algorithm(name)?.digest)(data))
}

fn hmac(data: &[u8], key: &[u8], name: &str) -> Result<Vec<u8>, SqlError> {
    Ok((algorithm(name)?.hmac)(data, key))
}

fn random_bytes(count: i32) -> Result<Vec<u8>, SqlError> {
    if !(1..=1024).contains(&count) {
        return Err(SqlError::new(SqlState::of(b"39000"), "Length not in range"));
    }
    let mut bytes = vec![0; count as usize];
    secret::fill(&mut bytes)?;
    Ok(bytes)
}

/// Builds a UUID of the given version from the first 16 bytes of a hash (RFC 9562).
fn versioned(hash: &[u8], version: u8) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&hash[..16]);
    bytes[6] = bytes[6] & 0x0f | version << 4;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    bytes
}

/// Generates a version 1 UUID from the time in 100 ns units since 1582. The node field is random, with the multicast
/// bit set to show that it is not a MAC address.
fn time_uuid(context: &EvalContext<'_>) -> Result<[u8; 16], SqlError> {
    const SECONDS_1582_TO_2000: i64 = 13_165_977_600;
    let mut bytes = [0; 16];
    secret::fill(&mut bytes)?;
    // Two calls within a microsecond differ in the last digit, or in the random bits.
    let time = (context.host.clock() + SECONDS_1582_TO_2000 * 1_000_000) as u64 * 10 + u64::from(bytes[0] % 10);
    bytes[..4].copy_from_slice(&(time as u32).to_be_bytes());
    bytes[4..6].copy_from_slice(&((time >> 32) as u16).to_be_bytes());
    bytes[6..8].copy_from_slice(&((time >> 48) as u16).to_be_bytes());
    bytes[10] |= 1;
    Ok(versioned(&bytes, 1))
}

fn named(namespace: [u8; 16], name: &str) -> Vec<u8> {
    [&namespace, name.as_bytes()].concat()
}

/// Returns one of the namespace UUIDs of RFC 9562, which differ in one byte.
const fn namespace(byte: u8) -> [u8; 16] {
    [0x6b, 0xa7, 0xb8, byte, 0x9d, 0xad, 0x11, 0xd1, 0x80, 0xb4, 0x00, 0xc0, 0x4f, 0xd4, 0x30, 0xc8]
}

functions! {
    9200001 uuid_nil() -> UUID = f!(|| [0; 16]);
    9200002 uuid_ns_dns() -> UUID = f!(|| namespace(0x10));
    9200003 uuid_ns_url() -> UUID = f!(|| namespace(0x11));
    9200004 uuid_ns_oid() -> UUID = f!(|| namespace(0x12));
    9200005 uuid_ns_x500() -> UUID = f!(|| namespace(0x14));
    9200006 uuid_generate_v1() -> UUID [volatile] = f!(context, || time_uuid(context));
    9200007 uuid_generate_v1mc() -> UUID [volatile] = f!(context, || time_uuid(context));
    9200008 uuid_generate_v3(UUID, TEXT) -> UUID = f!(|space: [u8; 16], name: &str| versioned(&Md5::digest(named(space, name)), 3));
    9200009 uuid_generate_v4() -> UUID [volatile] = f!(|| random_uuid());
    9200010 uuid_generate_v5(UUID, TEXT) -> UUID = f!(|space: [u8; 16], name: &str| versioned(&Sha1::digest(named(space, name)), 5));
    9200020 digest(TEXT, TEXT) -> BYTEA = f!(|data: &str, name: &str| digest(data.as_bytes(), name));
    9200021 digest(BYTEA, TEXT) -> BYTEA = f!(|data: &[u8], name: &str| digest(data, name));
    9200022 hmac(TEXT, TEXT, TEXT) -> BYTEA = f!(|data: &str, key: &str, name: &str| hmac(data.as_bytes(), key.as_bytes(), name));
    9200023 hmac(BYTEA, BYTEA, TEXT) -> BYTEA = f!(|data: &[u8], key: &[u8], name: &str| hmac(data, key, name));
    9200024 gen_random_bytes(INT4) -> BYTEA [volatile] = f!(|count: i32| random_bytes(count));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Test case 2 of RFC 2202 and RFC 4231, and test case 6 (a key longer than a block) of RFC 4231.
    #[test]
    fn hmac_matches_the_rfc_test_vectors() {
        for (name, expected) in [
            ("md5", "750c783e6ab0b503eaa86e310a5db738"),
            ("sha1", "effcdf6ae5eb2fa2d27416d5f184df9c259a7c79"),
            ("sha224", "a30e01098bc6dbbf45690f3a7e9e6d0f8bbea2a39e6148008fd05e44"),
            ("SHA256", "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"),
            (
                "sha384",
                "af45d2e376484031617f78d2b58a6b1b9c7ef464f5a01b47e42ec3736322445e8e2240ca5e69e2c78b3239ecfab21649",
            ),
            (
                "sha512",
                "164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea250554\
                 9758bf75c05a994a6d034f65f8f0e6fdcaeab1a34d4a6b4b636e070a38bce737",
            ),
        ] {
            assert_eq!(hex(&hmac(b"what do ya want for nothing?", b"Jefe", name).unwrap()), expected, "{name}");
        }
        let mac = hmac(b"Test Using Larger Than Block-Size Key - Hash Key First", &[0xaa; 131], "sha256").unwrap();
        assert_eq!(hex(&mac), "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54");
    }

    #[test]
    fn sha1_and_uuid_v5_match_the_standards() {
        assert_eq!(hex(&digest(b"abc", "sha1").unwrap()), "a9993e364706816aba3e25717850c26c9cd0d89d");
        assert_eq!(hex(&digest(b"", "sha1").unwrap()), "da39a3ee5e6b4b0d3255bfef95601890afd80709");
        // The example of RFC 9562, A.4.
        assert_eq!(
            hex(&versioned(&Sha1::digest(named(namespace(0x10), "www.example.com")), 5)),
            "2ed6657de927568b95e12665a8aea6a2"
        );
    }
}
