//! The TLS handshake, with libpq's levels of certificate verification.

use std::io;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore, SignatureScheme};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use crate::certificate::{check_usable, has_unconstrained_chain, names_host, parse};
use crate::config::ChannelBindingMode;
use crate::{Config, SslMode};

/// The value of `sslrootcert` that selects the system's certificates.
const SYSTEM: &str = "system";

/// Returns TLS settings that verify a server's certificate and name, as [`SslMode::VerifyFull`] does, for use with
/// another protocol. Without `root_cert`, the system's certificates are trusted.
pub fn verifying_tls_config(root_cert: Option<PathBuf>) -> io::Result<ClientConfig> {
    let roots = Roots::load(root_cert.as_deref(), None)?;
    settings(&Config { ssl_mode: SslMode::VerifyFull, ..Config::default() }, Some(roots))
}

fn settings(config: &Config, roots: Option<Roots>) -> io::Result<ClientConfig> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = Verifier {
        checks_key: roots.is_some() || config.channel_binding == ChannelBindingMode::Require,
        roots,
        checks_name: config.ssl_mode == SslMode::VerifyFull,
        algorithms: provider.signature_verification_algorithms,
    };
    let newest = [&rustls::version::TLS13];
    let settings = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(if config.requires_tls13 { &newest[..] } else { rustls::DEFAULT_VERSIONS })
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    Ok(settings)
}

pub(crate) fn handshake(stream: &mut TcpStream, host: &str, config: &Config) -> io::Result<ClientConnection> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let settings = settings(config, trusted_roots(config)?)?;
    let mut tls = ClientConnection::new(Arc::new(settings), name).map_err(io::Error::other)?;
    while tls.is_handshaking() {
        tls.complete_io(stream)?;
    }
    Ok(tls)
}

/// Returns `None` if the mode encrypts without authenticating the server.
fn trusted_roots(config: &Config) -> io::Result<Option<Roots>> {
    let in_home = |name: &str| Some(std::env::home_dir()?.join(".postgresql").join(name)).filter(|path| path.exists());
    // With `prefer`, libpq also connects to a server that the default file does not trust.
    let default = || in_home("root.crt").filter(|_| config.ssl_mode != SslMode::Prefer);
    let file = match (config.ssl_mode, config.ssl_root_cert.clone().or_else(default)) {
        // As in libpq, these modes verify only if the file exists.
        (SslMode::Prefer | SslMode::Require, Some(file)) if file != Path::new(SYSTEM) && !file.exists() => {
            return Ok(None);
        }
        (_, Some(file)) if file != Path::new(SYSTEM) => Some(file),
        (SslMode::VerifyFull, _) => None,
        // A public authority signs certificates for any owner of a domain, so only the name identifies the server.
        (SslMode::VerifyCa, _) | (_, Some(_)) => {
            return Err(io::Error::other(
                "the system's root certificates need sslmode=verify-full; otherwise name a file in sslrootcert, or \
                 create ~/.postgresql/root.crt",
            ));
        }
        (_, None) => return Ok(None),
    };
    Roots::load(file.as_deref(), config.ssl_crl.clone().or_else(|| in_home("root.crl")).as_deref()).map(Some)
}

fn read_pem<T: PemObject>(what: &str, path: &Path) -> io::Result<Vec<T>> {
    let failed = |cause: String| io::Error::other(format!("cannot read {what} from {}: {cause}", path.display()));
    match T::pem_file_iter(path).and_then(|items| items.collect::<Result<Vec<_>, _>>()) {
        Ok(items) if items.is_empty() => Err(failed("the file has none in PEM format".to_owned())),
        items => items.map_err(|error| failed(error.to_string())),
    }
}

#[derive(Debug)]
struct Roots {
    certificates: Vec<CertificateDer<'static>>,
    revocations: Vec<CertificateRevocationListDer<'static>>,
}

impl Roots {
    /// Without `file`, loads the system's certificates.
    fn load(file: Option<&Path>, revocations: Option<&Path>) -> io::Result<Self> {
        let certificates = match file {
            Some(file) => read_pem("root certificates", file)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        if certificates.is_empty() {
            return Err(io::Error::other("the system has no root certificates; set sslrootcert"));
        }
        let revocations = revocations.map_or(Ok(Vec::new()), |file| read_pem("revocation lists", file))?;
        Ok(Self { certificates, revocations })
    }

    /// Checks the dates, the purpose and the revocation of one certificate.
    fn usable<'a>(&self, der: &'a CertificateDer<'_>, now: UnixTime) -> Result<X509Certificate<'a>, CertificateError> {
        let certificate = parse(der)?;
        check_usable(&certificate, now)?;
        for list in &self.revocations {
            let (_, list) = CertificateRevocationList::from_der(list).map_err(|_| CertificateError::BadEncoding)?;
            if list.issuer().as_raw() != certificate.issuer().as_raw() {
                continue;
            } else if list.next_update().is_some_and(|next| next.timestamp() < now.as_secs().cast_signed()) {
                return Err(CertificateError::ExpiredRevocationList);
            } else if list.iter_revoked_certificates().any(|revoked| revoked.raw_serial() == certificate.raw_serial()) {
                return Err(CertificateError::Revoked);
            }
        }
        Ok(certificate)
    }

    /// Returns the usable certificates of a list, both encoded and parsed.
    fn all_usable<'a>(
        &self,
        all: &'a [CertificateDer<'a>],
        now: UnixTime,
    ) -> (Vec<CertificateDer<'a>>, Vec<X509Certificate<'a>>) {
        all.iter().filter_map(|der| Some((der.clone(), self.usable(der, now).ok()?))).unzip()
    }
}

#[derive(Debug)]
struct Verifier {
    roots: Option<Roots>,
    checks_name: bool,
    /// Whether the server must prove that it has the certificate's key.
    checks_key: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(trust) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let certificate = trust.usable(der, now)?;
        if self.checks_name && !names_host(&certificate, &name.to_str()) {
            return Err(CertificateError::NotValidForName.into());
        }
        let (roots, parsed_roots) = trust.all_usable(&trust.certificates, now);
        let (intermediates, parsed_intermediates) = trust.all_usable(intermediates, now);
        if roots.iter().any(|root| root[..] == der[..]) {
            return Ok(ServerCertVerified::assertion());
        }
        // rustls refuses version 1 and a server that is marked as an authority, and does not constrain a common name.
        let parsed = ParsedCertificate::try_from(der).ok().filter(|_| !certificate.is_ca());
        match parsed.filter(|parsed| !self.checks_name || verify_server_name(parsed, name).is_ok()) {
            Some(parsed) => {
                let mut store = RootCertStore::empty();
                store.add_parsable_certificates(roots);
                verify_server_cert_signed_by_trust_anchor(&parsed, &store, &intermediates, now, self.algorithms.all)?;
            }
            None if has_unconstrained_chain(&certificate, &parsed_intermediates, &parsed_roots) => {}
            None => return Err(CertificateError::UnknownIssuer.into()),
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if self.checks_key {
            let certificate = parse(certificate)?;
            let key = &certificate.public_key().subject_public_key.data;
            let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
            let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
            if !algorithms.any(|algorithm| algorithm.verify_signature(key, message, signed.signature()).is_ok()) {
                return Err(CertificateError::BadSignature.into());
            }
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if !self.checks_key {
            return Ok(HandshakeSignatureValid::assertion());
        }
        let certificate = parse(certificate)?;
        verify_tls13_signature_with_raw_key(message, &certificate.public_key().raw.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        // A server may have a P-521 key, whose signatures ring cannot verify.
        schemes.extend((!self.checks_key).then_some(SignatureScheme::ECDSA_NISTP521_SHA512));
        schemes
    }
}
