//! Password verifiers in PostgreSQL's formats: `SCRAM-SHA-256$iterations:salt$StoredKey:ServerKey` (RFC 5803) and MD5.
//! A role can also store an Argon2 hash as a PHC string.

use std::borrow::Cow;
use std::num::NonZeroU32;

use argon2::{Algorithm, Argon2, Params, PasswordHash, PasswordVerifier, Version};
use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, STANDARD};
use md5::Md5;
use ring::{hmac, pbkdf2};
use sha2::{Digest, Sha256};
use stringprep::tables;

use crate::error::{SqlError, SqlState};
use crate::secret;

pub use crate::compat::password::*;

const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

/// Decodes a field of a verifier. Padding and unused trailing bits are not checked.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurpose =
        GeneralPurpose::new(&base64::alphabet::STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    LENIENT.decode(text.trim_end_matches('=')).ok()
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
    let mut salted = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, normalize(password).as_bytes(), &mut salted);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &salted);
    let stored = STANDARD.encode(Sha256::digest(hmac::sign(&key, b"Client Key")));
    let server = STANDARD.encode(hmac::sign(&key, b"Server Key"));
    format!("SCRAM-SHA-256${ITERATIONS}:{}${stored}:{server}", STANDARD.encode(salt))
}

/// A parsed SCRAM verifier.
#[derive(Clone, PartialEq, Eq)]
pub struct Verifier {
    /// The PBKDF2 iteration count.
    pub iterations: usize,
    /// The PBKDF2 salt.
    pub salt: Vec<u8>,
    /// The key that verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// The key that signs the server's final message.
    pub server_key: Vec<u8>,
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Verifier(..)")
    }
}

impl Verifier {
    /// Parses `SCRAM-SHA-256$...`. Returns `None` if the text is not a valid verifier.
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

/// Returns whether a stored password is an Argon2 hash.
pub fn is_argon2(stored: &str) -> bool {
    stored.starts_with("$argon2")
}

/// Parses an Argon2 hash. Its cost is limited, because any role can store one, and any client can make the server
/// compute it.
fn parse_argon2(text: &str) -> Option<PasswordHash> {
    let mut hash = PasswordHash::new(text).ok().filter(|hash| hash.salt.is_some() && hash.hash.is_some())?;
    Algorithm::new(hash.algorithm.as_str()).ok()?;
    // The field was introduced with version 19, so a hash without it has version 16.
    Version::try_from(*hash.version.get_or_insert(16)).ok()?;
    let params = Params::try_from(&hash).ok()?;
    (params.m_cost() <= 256 << 10 && params.t_cost() <= 16 && params.p_cost() <= 16).then_some(hash)
}

/// Returns whether a password has this Argon2 hash. This can take seconds, so it must not run on a core.
pub fn matches_argon2(password: &[u8], hash: &str) -> bool {
    parse_argon2(hash).is_some_and(|hash| Argon2::default().verify_password(password, &hash).is_ok())
}

fn is_md5(text: &str) -> bool {
    text.strip_prefix("md5").is_some_and(|hash| hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn md5(password: &str, role: &str) -> String {
    let hash = Md5::new().chain_update(password).chain_update(role).finalize();
    format!("md5{}", hex::encode(hash))
}

/// Returns the `rolpassword` value for a password, or `None` if the password is empty. A password that is already
/// hashed is stored unchanged. Others are hashed with SCRAM, or with MD5 and the role name if `use_md5` is set.
pub fn stored_password(password: &str, role: &str, use_md5: bool) -> Result<Option<String>, SqlError> {
    if let Some(known) = Verifier::parse(password) {
        let empty = scram("", &known.salt);
        return Ok(Some(password.to_owned()).filter(|_| Verifier::parse(&empty).as_ref() != Some(&known)));
    }
    if is_argon2(password) {
        let detail =
            "A password that starts with \"$argon2\" must be a PHC string with m <= 262144, t <= 16 and p <= 16.";
        let invalid = || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid Argon2 hash").detail(detail);
        return parse_argon2(password).map(|_| Some(password.to_owned())).ok_or_else(invalid);
    }
    if is_md5(password) {
        return Ok(Some(password.to_owned()).filter(|known| *known != md5("", role)));
    }
    if password.is_empty() || use_md5 {
        return Ok((!password.is_empty()).then(|| md5(password, role)));
    }
    let mut salt = [0; 16];
    secret::fill(&mut salt)?;
    Ok(Some(scram(password, &salt)))
}

#[cfg(test)]
mod tests {
    use super::{Verifier, from_base64, scram, stored_password};

    /// The password and salt are those of the example in RFC 7677.
    #[test]
    fn scram_matches_rfc_7677() {
        let salt = from_base64("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        assert_eq!(
            scram("pencil", &salt),
            "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:\
             wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
        );
    }

    #[test]
    fn a_hashed_password_stays_as_it_is() {
        assert_eq!(stored_password("x", "u", true).unwrap().unwrap(), "md5ab46f817f8bb7b1222c534f7ecd367cf");
        let verifier = stored_password("secret", "u", false).unwrap().unwrap();
        assert!(Verifier::parse(&verifier).is_some());
        assert_eq!(stored_password(&verifier, "u", false).unwrap(), Some(verifier));
        assert!(Verifier::parse("SCRAM-SHA-256$4096:!$a:b").is_none());
    }

    #[test]
    fn an_empty_password_is_none() {
        let empty = scram("", b"some salt");
        assert_eq!(
            [stored_password("", "u", false).unwrap(), stored_password(&empty, "u", false).unwrap()],
            [None, None]
        );
        assert_eq!(stored_password(&super::md5("", "u"), "u", true).unwrap(), None);
    }
}
