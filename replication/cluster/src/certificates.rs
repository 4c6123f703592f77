//! TLS certificates and private keys, for clients and between instances.
//!
//! rustls with ring does the cryptography. This module adds what PostgreSQL accepts and they do not: X.509 version 1
//! certificates, P-521 keys and RSA-PSS keys.

use std::sync::{Arc, LazyLock};

use cairn_config::TlsFiles;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::ecdsa::{Signature, VerifyingKey};
use p521::elliptic_curve::sec1::ToEncodedPoint;
use p521::pkcs8::der::{AnyRef, Decode, Tagged};
use p521::pkcs8::{DecodePrivateKey, ObjectIdentifier, PrivateKeyInfo, SubjectPublicKeyInfoRef};
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio_rustls::rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use tokio_rustls::rustls::sign::{CertifiedKey, Signer, SigningKey, public_key_to_spki};
use tokio_rustls::rustls::{Error as TlsError, SignatureAlgorithm, SignatureScheme};

use crate::Error;

const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");
/// Length of a P-521 field element.
const P521_BYTES: usize = 66;

/// Reads a certificate chain and its private key, and checks that they belong together.
pub fn read(files: &TlsFiles) -> Result<CertifiedKey, Error> {
    let (certificate_file, key_file) = (files.certificate.display(), files.key.display());
    let chain = CertificateDer::pem_file_iter(&files.certificate).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let chain =
        chain.map_err(|error| Error::failed(format!("cannot read TLS certificate {certificate_file}"), error))?;
    let key = PrivateKeyDer::from_pem_file(&files.key);
    let key = key.map_err(|error| Error::failed(format!("cannot read TLS key {key_file}"), error))?;
    let certified = chain.first().and_then(|certificate| public_key(certificate));
    let certified = certified.ok_or_else(|| {
        Error::Config(format!("cannot read TLS certificate {certificate_file}: it holds no X.509 certificate"))
    })?;
    let key = signing_key(&key).ok_or_else(|| {
        Error::Config(format!(
            "cannot use TLS key {key_file}: supported keys are RSA with 2048 to 4096 bits, \
             ECDSA on P-256, P-384 or P-521, and Ed25519"
        ))
    })?;
    let own = key.public_key();
    let own = own.as_ref().and_then(|own| SubjectPublicKeyInfoRef::from_der(own).ok());
    if own.is_some_and(|own| own.subject_public_key != certified.subject_public_key) {
        return Err(Error::Config(format!(
            "cannot use the TLS certificate {certificate_file}: {key_file} is not its private key"
        )));
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Returns the public key in a certificate of any X.509 version.
fn public_key(certificate: &[u8]) -> Option<SubjectPublicKeyInfoRef<'_>> {
    let content: Vec<AnyRef<'_>> = Vec::<AnyRef<'_>>::from_der(certificate).ok()?.first()?.decode_as().ok()?;
    // After the optional version come the serial number, the signature algorithm, issuer, validity and subject.
    content.into_iter().skip_while(|field| field.tag().is_context_specific()).nth(5)?.decode_as().ok()
}

fn signing_key(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    ring::sign::any_supported_type(key).ok().or_else(|| P521Key::load(key)).or_else(|| PssKey::load(key))
}

/// Returns ring's cryptography, extended to verify signatures by P-521 keys.
pub fn provider() -> Arc<CryptoProvider> {
    static P521: [&dyn SignatureVerificationAlgorithm; 3] =
        [&P521Verifier::Sha512, &P521Verifier::Sha384, &P521Verifier::Sha256];
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        let provider = ring::default_provider();
        let WebPkiSupportedAlgorithms { all, mapping } = provider.signature_verification_algorithms;
        let signature_verification_algorithms = WebPkiSupportedAlgorithms {
            all: [all, &P521].concat().leak(),
            mapping: [mapping, &[(SignatureScheme::ECDSA_NISTP521_SHA512, &P521[..1])]].concat().leak(),
        };
        Arc::new(CryptoProvider { signature_verification_algorithms, ..provider })
    });
    PROVIDER.clone()
}

/// An ECDSA key on P-521. Its `Debug` output omits the key.
#[derive(Clone, Debug)]
struct P521Key(p521::SecretKey);

impl P521Key {
    fn load(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        let secret = match key {
            PrivateKeyDer::Pkcs8(_) => p521::SecretKey::from_pkcs8_der(key.secret_der()).ok(),
            _ => p521::SecretKey::from_sec1_der(key.secret_der()).ok(),
        };
        Some(Arc::new(Self(secret?)))
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.public_key().to_encoded_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TlsError> {
        let signature = p521::ecdsa::SigningKey::from_bytes(&self.0.to_bytes()).and_then(|key| key.try_sign(message));
        let signature: Signature = signature.map_err(|error| TlsError::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

/// Verifies signatures by P-521 keys with one hash function.
#[derive(Debug)]
enum P521Verifier {
    Sha256,
    Sha384,
    Sha512,
}

impl SignatureVerificationAlgorithm for P521Verifier {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = match self {
            Self::Sha256 => Sha256::digest(message).to_vec(),
            Self::Sha384 => Sha384::digest(message).to_vec(),
            Self::Sha512 => Sha512::digest(message).to_vec(),
        };
        // ECDSA reads the hash as a big-endian number. The library would reject one as short as SHA-256.
        let mut number = [0; P521_BYTES];
        number[P521_BYTES - hash.len()..].copy_from_slice(&hash);
        VerifyingKey::from_sec1_bytes(public_key)
            .and_then(|key| key.verify_prehash(&number, &Signature::from_der(signature)?))
            .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self {
            Self::Sha256 => alg_id::ECDSA_SHA256,
            Self::Sha384 => alg_id::ECDSA_SHA384,
            Self::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}

/// An RSA key that is restricted to PSS. It signs like any RSA key, but TLS 1.3 has another scheme number for it.
#[derive(Clone, Debug)]
struct PssKey(Arc<dyn SigningKey>);

impl PssKey {
    fn load(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        let info = PrivateKeyInfo::from_der(key.secret_der()).ok().filter(|info| info.algorithm.oid == RSA_PSS)?;
        let rsa = ring::sign::any_supported_type(&PrivateKeyDer::Pkcs1(info.private_key.into())).ok()?;
        Some(Arc::new(Self(rsa)))
    }
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        self.0.public_key()
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl Signer for PssKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TlsError> {
        let signer = self.0.choose_scheme(&[SignatureScheme::RSA_PSS_SHA256]);
        signer.ok_or_else(|| TlsError::General("the key cannot sign with RSA-PSS".to_owned()))?.sign(message)
    }

    /// `rsa_pss_pss_sha256` of RFC 8446.
    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::from(0x0809)
    }
}
