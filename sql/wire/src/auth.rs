//! Client authentication: trust, or SCRAM-SHA-256 (RFC 5802, RFC 7677).

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cairn_sql_protocol::frontend::sasl_initial;
use cairn_sql_types::{SqlError, SqlState, password};
use pgwire::api::auth::sasl::scram::{
    SCRAM_ITERATIONS, ScramSecret, ScramServerAuth, ScramServerAuthWaitingForClientFinal,
};
use ring::hmac;
use sha2::{Digest, Sha256};

pub use crate::binding::Binding;

/// An authentication method.
#[derive(Clone, Debug)]
pub enum Auth {
    /// No password is required.
    Trust,
    /// SCRAM, with the configured verifiers by user name.
    Scram(HashMap<String, Verifier>),
}

/// The conditions on which one client is admitted. They depend on the instance that the client connected to.
#[derive(Clone, Debug)]
pub struct Admission {
    /// Overrides the listener's authentication method.
    pub auth: Auth,
    /// Under [`Auth::Trust`], a user name that is not a role must equal each of these.
    pub first_role_names: Vec<String>,
    /// Whether the session may use the server's files, if the core allows that.
    pub files: bool,
}

/// A SCRAM verifier. It can check a client's proof, but cannot be used to log in.
#[derive(Clone)]
pub struct Verifier(password::Verifier);

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Verifier(..)")
    }
}

impl Verifier {
    /// Derives the verifier of a password. `salt` must be random.
    pub fn new(password: &str, salt: [u8; 16]) -> Self {
        let verifier = password::Verifier::parse(&password::scram(password, &salt));
        Self(verifier.expect("`parse` reads what `scram` writes"))
    }

    /// Returns a deterministic fake verifier for an unknown user. The exchange looks normal and fails at its last step,
    /// so a client cannot learn which users exist. It costs three hashes rather than a full key derivation.
    fn mock(user: &str, secret: &[u8; 32]) -> Self {
        let derive = |what: &[u8]| {
            Sha256::new().chain_update(secret).chain_update(what).chain_update(user.as_bytes()).finalize().to_vec()
        };
        Self(password::Verifier {
            iterations: SCRAM_ITERATIONS,
            salt: derive(b"salt")[..16].to_vec(),
            stored_key: derive(b"stored key"),
            server_key: derive(b"server key"),
        })
    }

    fn secret(&self) -> ScramSecret {
        let password::Verifier { iterations, salt, stored_key, server_key } = self.0.clone();
        ScramSecret::Verifier { salt, iterations, stored_key, server_key }
    }

    /// Returns the server's signature of `transcript` if `proof` is the client's (RFC 5802, section 3).
    fn check_proof(&self, transcript: &[u8], proof: &[u8]) -> Option<hmac::Tag> {
        let sign = |key: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), transcript);
        let signature = sign(&self.0.stored_key);
        let client_key: Vec<u8> = proof.iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let is_valid = proof.len() == client_key.len() && Sha256::digest(&client_key)[..] == self.0.stored_key[..];
        is_valid.then(|| sign(&self.0.server_key))
    }
}

impl From<password::Verifier> for Verifier {
    /// Wraps the verifier that CREATE ROLE ... PASSWORD stored.
    fn from(kept: password::Verifier) -> Self {
        Self(kept)
    }
}

const MECHANISM: &str = "SCRAM-SHA-256";
/// The mechanism with channel binding.
const BOUND: &str = "SCRAM-SHA-256-PLUS";

/// The GS2 header of a client that uses channel binding.
const BOUND_HEADER: &[u8] = b"p=tls-server-end-point,,";

/// The state needed to check the client's final message.
enum Pending {
    /// Without channel binding pgwire checks it.
    Unbound(Box<ScramServerAuthWaitingForClientFinal>),
    /// pgwire computes the binding data itself and knows too few signature algorithms, so [`Exchange`] checks it.
    Bound {
        /// The messages so far, as the proof covers them.
        transcript: Vec<u8>,
        /// The channel binding and the nonce that the final message must begin with.
        expected: String,
    },
}

/// The server side of one SCRAM exchange.
pub(crate) struct Exchange {
    verifier: Verifier,
    user: String,
    known: bool,
    binding: Option<Binding>,
    waiting: Option<Pending>,
}

impl Exchange {
    /// Starts an exchange. `known` is the user's verifier, if the user exists. `binding` is set for a TLS connection
    /// that supports channel binding.
    pub(crate) fn new(known: Option<Verifier>, user: &str, secret: &[u8; 32], binding: Option<&Binding>) -> Self {
        let is_known = known.is_some();
        let verifier = known.unwrap_or_else(|| Verifier::mock(user, secret));
        Self { verifier, user: user.to_owned(), known: is_known, binding: binding.cloned(), waiting: None }
    }

    /// Returns the offered mechanisms, in order of preference.
    pub(crate) fn mechanisms(&self) -> &'static [u8] {
        if self.binding.is_some() { b"SCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0" } else { b"SCRAM-SHA-256\0\0" }
    }

    /// Processes the body of the client's SASLInitialResponse and returns the challenge.
    pub(crate) fn first(&mut self, body: &[u8]) -> Result<Vec<u8>, SqlError> {
        let (mechanism, first) = sasl_initial(body).map_err(|error| malformed(&error.to_string()))?;
        let binding = match (mechanism, &self.binding) {
            (MECHANISM, _) => None,
            (BOUND, Some(binding)) => Some(binding),
            _ => {
                let message = "client selected an invalid SASL authentication mechanism";
                return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
            }
        };
        if first.starts_with(b"p=") != binding.is_some() {
            return Err(malformed("The mechanism and the message disagree about channel binding"));
        }
        // The client supports channel binding but saw no offer, so the list of mechanisms was tampered with.
        if first.starts_with(b"y") && self.binding.is_some() {
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION, "SCRAM channel binding negotiation error"));
        }
        let challenge = |first: &[u8]| {
            ScramServerAuth::new()
                .on_client_first_message_with_secret(first, self.verifier.secret())
                .map_err(|error| malformed(&error.to_string()))
        };
        let (challenge, pending) = match binding {
            None => challenge(first).map(|(challenge, waiting)| (challenge, Pending::Unbound(Box::new(waiting))))?,
            Some(binding) => {
                let bare = first.strip_prefix(BOUND_HEADER);
                let bare = bare.ok_or_else(|| malformed("The only channel binding type is tls-server-end-point"))?;
                let (challenge, _) = challenge(&[b"n,,", bare].concat())?;
                let nonce = challenge.split(',').next().unwrap_or_default();
                let expected = format!("c={},{nonce}", STANDARD.encode([BOUND_HEADER, binding.data()].concat()));
                let transcript = [bare, b",", challenge.as_bytes(), b","].concat();
                (challenge, Pending::Bound { transcript, expected })
            }
        };
        self.waiting = Some(pending);
        Ok(challenge.into_bytes())
    }

    /// Processes the client's SASLResponse and returns the server's signature.
    pub(crate) fn last(&mut self, body: &[u8]) -> Result<Vec<u8>, SqlError> {
        let signature = match self.waiting.take().ok_or_else(|| malformed("out of sequence"))? {
            Pending::Unbound(waiting) => waiting.on_client_final_message(body).ok(),
            Pending::Bound { transcript, expected } => self.check_bound(&transcript, &expected, body),
        };
        signature.filter(|_| self.known).map(String::into_bytes).ok_or_else(|| self.refused())
    }

    /// Checks the final message of an exchange with channel binding, and returns the server's.
    fn check_bound(&self, transcript: &[u8], expected: &str, body: &[u8]) -> Option<String> {
        let (signed, proof) = std::str::from_utf8(body).ok()?.rsplit_once(",p=")?;
        // Extensions may follow the nonce.
        signed.strip_prefix(expected).filter(|rest| rest.is_empty() || rest.starts_with(','))?;
        let proof = STANDARD.decode(proof).ok()?;
        let signature = self.verifier.check_proof(&[transcript, signed.as_bytes()].concat(), &proof)?;
        Some(format!("v={}", STANDARD.encode(signature)))
    }

    fn refused(&self) -> SqlError {
        let message = format!("password authentication failed for user \"{}\"", self.user);
        SqlError::new(SqlState::INVALID_PASSWORD, message)
    }
}

fn malformed(detail: &str) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "malformed SCRAM message").detail(format!("{detail}."))
}

#[cfg(test)]
mod tests {
    use pgwire::api::auth::sasl::scram::gen_salted_password;

    use super::*;

    const SALT: [u8; 16] = [7; 16];

    fn initial(mechanism: &str, message: &str) -> Vec<u8> {
        [mechanism.as_bytes(), &[0], &(message.len() as u32).to_be_bytes(), message.as_bytes()].concat()
    }

    fn exchange() -> Exchange {
        Exchange::new(Some(Verifier::new("pencil", SALT)), "ann", &[0; 32], Some(&Binding::of_hash(b"certificate")))
    }

    /// Runs the client's side with a password, the certificate hash that it sees, and a suffix to the nonce.
    fn logs_in(password: &str, certificate: &[u8], suffix: &str) -> bool {
        let mut exchange = exchange();
        let challenge = exchange.first(&initial(BOUND, "p=tls-server-end-point,,n=,r=abc")).unwrap();
        let challenge = String::from_utf8(challenge).unwrap();
        let binding = STANDARD.encode([BOUND_HEADER, certificate].concat());
        let signed = format!("c={binding},{}{suffix}", challenge.split(',').next().unwrap());
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
        let key = sign(&gen_salted_password(password, &SALT, SCRAM_ITERATIONS), "Client Key");
        let signature = sign(&Sha256::digest(key), &format!("n=,r=abc,{challenge},{signed}"));
        let proof: Vec<u8> = key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        exchange.last(format!("{signed},p={}", STANDARD.encode(proof)).as_bytes()).is_ok()
    }

    #[test]
    fn a_bound_proof_needs_the_password_the_certificate_and_the_nonce() {
        assert!(logs_in("pencil", b"certificate", ""));
        assert!(!logs_in("pen", b"certificate", ""));
        assert!(!logs_in("pencil", b"another certificate", ""));
        assert!(!logs_in("pencil", b"certificate", "x"));
    }

    #[test]
    fn channel_binding_cannot_be_downgraded() {
        assert!(exchange().first(&initial(MECHANISM, "n,,n=,r=abc")).is_ok());
        assert!(exchange().first(&initial(MECHANISM, "y,,n=,r=abc")).is_err());
        assert!(exchange().first(&initial(BOUND, "n,,n=,r=abc")).is_err());
        assert!(exchange().first(&initial(BOUND, "p=tls-unique,,n=,r=abc")).is_err());
    }
}
