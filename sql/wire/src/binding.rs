//! Channel binding of type `tls-server-end-point` (RFC 5929): a hash of the server's certificate, computed with the
//! hash function of the certificate's signature.

use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use spki::der::{AnyRef, Decode, Tag, TagNumber, Tagged};
use spki::{AlgorithmIdentifierRef, ObjectIdentifier};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// RSASSA-PSS names its hash function in its parameters.
const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");
const SHA1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");

/// The data that binds a SCRAM proof to a TLS connection.
#[derive(Clone, Debug)]
pub struct Binding(Vec<u8>);

impl Binding {
    /// Hashes the first certificate of a PEM file. Returns `None` if its signature algorithm defines no binding, as
    /// with Ed25519.
    pub fn new(certificate: &[u8]) -> Option<Self> {
        let der = CertificateDer::from_pem_slice(certificate).ok()?;
        // Each line lists a hash function and the RSA and ECDSA signatures with it. SHA-256 replaces MD5 and SHA-1.
        let hash = match signature_hash(&der)?.to_string().as_str() {
            "1.2.840.113549.1.1.4" => Sha256::digest(&der).to_vec(),
            "1.3.14.3.2.26" | "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => Sha256::digest(&der).to_vec(),
            "2.16.840.1.101.3.4.2.4" | "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => Sha224::digest(&der).to_vec(),
            "2.16.840.1.101.3.4.2.1" | "1.2.840.113549.1.1.11" | "1.2.840.10045.4.3.2" => Sha256::digest(&der).to_vec(),
            "2.16.840.1.101.3.4.2.2" | "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => Sha384::digest(&der).to_vec(),
            "2.16.840.1.101.3.4.2.3" | "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => Sha512::digest(&der).to_vec(),
            _ => return None,
        };
        Some(Self(hash))
    }

    #[cfg(test)]
    pub(crate) fn of_hash(hash: &[u8]) -> Self {
        Self(hash.to_vec())
    }

    pub(crate) fn data(&self) -> &[u8] {
        &self.0
    }
}

/// Returns the OID that determines the hash function of a certificate's signature.
fn signature_hash(certificate: &[u8]) -> Option<ObjectIdentifier> {
    // A certificate is a sequence of its content, the signature algorithm and the signature.
    let fields = Vec::<AnyRef<'_>>::from_der(certificate).ok()?;
    let algorithm: AlgorithmIdentifierRef<'_> = fields.get(1)?.decode_as().ok()?;
    if algorithm.oid != RSA_PSS {
        return Some(algorithm.oid);
    }
    let parameters: Vec<AnyRef<'_>> = algorithm.parameters?.decode_as().ok()?;
    let hash = Tag::ContextSpecific { constructed: true, number: TagNumber::N0 };
    match parameters.iter().find(|parameter| parameter.tag() == hash) {
        Some(parameter) => Some(AlgorithmIdentifierRef::from_der(parameter.value()).ok()?.oid),
        None => Some(SHA1),
    }
}
