//! SASL login with PLAIN or SCRAM (RFC 5802).
//!
//! The SCRAM client of `postgres-protocol` does not fit: it sends no user name and lacks SHA-512. Like Kafka, this one
//! does not normalize passwords.

use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cairn_client::{Error, Result};
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hmac, pbkdf2};

use super::broker::Broker;
use super::protocol_error;

/// Fewer iterations make a proof cheap to attack, and more would occupy the thread.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=1_000_000;

#[derive(Clone, Copy)]
pub(super) enum Mechanism {
    Plain,
    ScramSha256,
    ScramSha512,
}

impl Mechanism {
    pub(super) fn named(name: &str) -> Option<Self> {
        [Self::Plain, Self::ScramSha256, Self::ScramSha512]
            .into_iter()
            .find(|one| one.name().eq_ignore_ascii_case(name))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

pub(super) struct Credentials {
    pub(super) mechanism: Mechanism,
    pub(super) user: String,
    pub(super) password: String,
}

pub(super) fn log_in(broker: &mut Broker<'_>, credentials: &Credentials) -> Result<()> {
    let Credentials { mechanism, user, password } = credentials;
    let response = broker.call(&SaslHandshakeRequest::default().with_mechanism(mechanism.name().into()))?;
    if response.error_code != 0 {
        let offered: Vec<&str> = response.mechanisms.iter().map(|name| name.as_str()).collect();
        let message = format!("the Kafka broker does not accept SASL mechanism {}", mechanism.name());
        let hint = format!("Set sasl_mechanism in the connection URL. The broker offers: {}.", offered.join(", "));
        return Err(Error::new("28000", message).with_hint(hint));
    }
    match mechanism {
        Mechanism::Plain => exchange(broker, format!("\0{user}\0{password}")).map(drop),
        Mechanism::ScramSha256 => scram(broker, credentials, hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        Mechanism::ScramSha512 => scram(broker, credentials, hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    }
}

fn exchange(broker: &mut Broker<'_>, message: String) -> Result<String> {
    let response = broker.call(&SaslAuthenticateRequest::default().with_auth_bytes(message.into()))?;
    if response.error_code != 0 {
        let reason = response.error_message.unwrap_or_default();
        return Err(Error::new("28P01", format!("authentication with the Kafka broker failed: {reason}")));
    }
    String::from_utf8(response.auth_bytes.to_vec()).map_err(protocol_error)
}

fn scram(
    broker: &mut Broker<'_>,
    credentials: &Credentials,
    mac: hmac::Algorithm,
    kdf: pbkdf2::Algorithm,
) -> Result<()> {
    let mut random = [0; 24];
    SystemRandom::new().fill(&mut random).map_err(|_| Error::new("58000", "could not generate a random nonce"))?;
    let own_nonce = hex::encode(random);
    let first = format!("n={},r={own_nonce}", credentials.user.replace('=', "=3D").replace(',', "=2C"));
    let challenge = exchange(broker, format!("n,,{first}"))?;

    let nonce = attribute(&challenge, "r=").filter(|nonce| nonce.starts_with(&own_nonce));
    let salt = attribute(&challenge, "s=").and_then(|salt| STANDARD.decode(salt).ok());
    let iterations = attribute(&challenge, "i=").and_then(|count| count.parse::<NonZeroU32>().ok());
    let iterations = iterations.filter(|count| ITERATIONS.contains(&count.get()));
    let (Some(nonce), Some(salt), Some(iterations)) = (nonce, salt, iterations) else {
        return Err(protocol_error("the SCRAM challenge is not acceptable"));
    };
    let mut salted = vec![0; mac.digest_algorithm().output_len()];
    pbkdf2::derive(kdf, iterations, &salt, credentials.password.as_bytes(), &mut salted);
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());
    let (client_key, server_key) = (sign(&salted, "Client Key"), sign(&salted, "Server Key"));
    let last = format!("c=biws,r={nonce}");
    let transcript = format!("{first},{challenge},{last}");
    let signature = sign(digest::digest(mac.digest_algorithm(), client_key.as_ref()).as_ref(), &transcript);
    let proof: Vec<u8> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(key, mask)| key ^ mask).collect();
    let outcome = exchange(broker, format!("{last},p={}", STANDARD.encode(proof)))?;

    let verifier = attribute(&outcome, "v=").and_then(|verifier| STANDARD.decode(verifier).ok()).unwrap_or_default();
    hmac::verify(&hmac::Key::new(mac, server_key.as_ref()), transcript.as_bytes(), &verifier)
        .map_err(|_| Error::new("28000", "the Kafka broker did not prove that it knows the password"))
}

fn attribute<'a>(message: &'a str, prefix: &str) -> Option<&'a str> {
    message.split(',').find_map(|part| part.strip_prefix(prefix))
}
