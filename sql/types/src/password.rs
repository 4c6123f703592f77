//! What a server keeps of a password: `SCRAM-SHA-256$iterations:salt$StoredKey:ServerKey` (RFC 5803), as PostgreSQL writes it.

use std::borrow::Cow;

use md5::Md5;
use sha2::{Digest, Sha256};
use stringprep::tables;

use crate::error::SqlError;
use crate::secret;

const ITERATIONS: usize = 4096;
const BASE64: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

fn base64(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for chunk in bytes.chunks(3) {
        let bits = chunk.iter().enumerate().fold(0u32, |bits, (at, byte)| bits | u32::from(*byte) << (16 - 8 * at));
        for at in 0..4 {
            let digit = BASE64[(bits >> (18 - 6 * at) & 63) as usize];
            out.push(if at <= chunk.len() { digit.into() } else { '=' });
        }
    }
    out
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    let digits = text.trim_end_matches('=');
    let mut out = Vec::with_capacity(digits.len() * 3 / 4);
    let (mut bits, mut count) = (0u32, 0);
    for digit in digits.bytes() {
        bits = bits << 6 | BASE64.iter().position(|own| *own == digit)? as u32;
        count += 6;
        if count >= 8 {
            count -= 8;
            out.push((bits >> count) as u8);
        }
    }
    Some(out)
}

/// HMAC-SHA-256 with one key, whose two blocks are hashed once.
struct Keyed(Sha256, Sha256);

impl Keyed {
    fn new(key: &[u8]) -> Self {
        let mut block = [0; 64];
        match key.len() > 64 {
            true => block[..32].copy_from_slice(&Sha256::digest(key)),
            false => block[..key.len()].copy_from_slice(key),
        }
        let with = |pad: u8| Sha256::new().chain_update(block.map(|byte| byte ^ pad));
        Self(with(0x36), with(0x5c))
    }

    fn sign(&self, message: &[u8]) -> [u8; 32] {
        let inner = self.0.clone().chain_update(message).finalize();
        self.1.clone().chain_update(inner).finalize().into()
    }
}

/// Applies SASLprep (RFC 4013) as libpq does before it hashes a password. A password that SASLprep rejects, or maps to
/// nothing, is used unchanged.
fn normalize(password: &str) -> Cow<'_, str> {
    // libpq looks for prohibited characters before normalization, the library after it. Only these characters can
    // normalize to permitted ones.
    let is_prohibited = |c| {
        tables::unassigned_code_point(c)
            || tables::change_display_properties_or_deprecated(c) && !tables::commonly_mapped_to_nothing(c)
    };
    match stringprep::saslprep(password) {
        Ok(normalized) if !normalized.is_empty() && !password.contains(is_prohibited) => normalized,
        _ => Cow::Borrowed(password),
    }
}

/// Returns the verifier of a password under a salt, in the format of `pg_authid.rolpassword`.
pub fn scram(password: &str, salt: &[u8]) -> String {
    let keyed = Keyed::new(normalize(password).as_bytes());
    let mut last = keyed.sign(&[salt, &[0, 0, 0, 1]].concat());
    let mut salted = last;
    for _ in 1..ITERATIONS {
        last = keyed.sign(&last);
        salted.iter_mut().zip(last).for_each(|(all, byte)| *all ^= byte);
    }
    let keyed = Keyed::new(&salted);
    let stored = Sha256::digest(keyed.sign(b"Client Key"));
    let server = keyed.sign(b"Server Key");
    format!("SCRAM-SHA-256${ITERATIONS}:{}${}:{}", base64(salt), base64(&stored), base64(&server))
}

/// The parts of a verifier.
#[derive(Clone, PartialEq, Eq)]
pub struct Verifier {
    /// How often it was hashed.
    pub iterations: usize,
    /// What was hashed with the password.
    pub salt: Vec<u8>,
    /// Checks the client's proof.
    pub stored_key: Vec<u8>,
    /// Proves the server.
    pub server_key: Vec<u8>,
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Verifier(..)")
    }
}

impl Verifier {
    /// Reads `SCRAM-SHA-256$...`; `None`: it is none.
    pub fn parse(text: &str) -> Option<Self> {
        let (iterations, rest) = text.strip_prefix("SCRAM-SHA-256$")?.split_once(':')?;
        let (salt, keys) = rest.split_once('$')?;
        let (stored, server) = keys.split_once(':')?;
        let (stored_key, server_key) = (from_base64(stored)?, from_base64(server)?);
        let whole = stored_key.len() == 32 && server_key.len() == 32;
        let iterations = iterations.parse().ok().filter(|count| *count > 0)?;
        whole.then_some(Self { iterations, salt: from_base64(salt)?, stored_key, server_key })
    }
}

fn is_md5(text: &str) -> bool {
    text.strip_prefix("md5").is_some_and(|hash| hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn md5(password: &str, role: &str) -> String {
    let hash = Md5::new().chain_update(password).chain_update(role).finalize();
    hash.iter().fold("md5".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

/// What is kept of a password: itself, if it is hashed already; nothing of an empty one. `old`: by MD5, which includes the role's name.
pub fn kept(password: &str, role: &str, old: bool) -> Result<Option<String>, SqlError> {
    if let Some(known) = Verifier::parse(password) {
        let empty = scram("", &known.salt);
        return Ok(Some(password.to_owned()).filter(|_| Verifier::parse(&empty).as_ref() != Some(&known)));
    }
    if is_md5(password) {
        return Ok(Some(password.to_owned()).filter(|known| *known != md5("", role)));
    }
    if password.is_empty() || old {
        return Ok((!password.is_empty()).then(|| md5(password, role)));
    }
    let mut salt = [0; 16];
    secret::fill(&mut salt)?;
    Ok(Some(scram(password, &salt)))
}

#[cfg(test)]
mod tests {
    use super::{Verifier, from_base64, kept, scram};

    /// RFC 7677's example has the keys of this password.
    #[test]
    fn the_keys_are_those_of_the_standard() {
        let salt = from_base64("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        assert_eq!(
            scram("pencil", &salt),
            "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:\
             wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
        );
    }

    #[test]
    fn a_hashed_password_stays_as_it_is() {
        assert_eq!(kept("x", "u", true).unwrap().unwrap(), "md5ab46f817f8bb7b1222c534f7ecd367cf");
        let verifier = kept("secret", "u", false).unwrap().unwrap();
        assert!(Verifier::parse(&verifier).is_some());
        assert_eq!(kept(&verifier, "u", false).unwrap(), Some(verifier));
        assert!(Verifier::parse("SCRAM-SHA-256$4096:!$a:b").is_none());
    }

    #[test]
    fn an_empty_password_is_none() {
        let empty = scram("", b"some salt");
        assert_eq!([kept("", "u", false).unwrap(), kept(&empty, "u", false).unwrap()], [None, None]);
        assert_eq!(kept(&super::md5("", "u"), "u", true).unwrap(), None);
    }
}
