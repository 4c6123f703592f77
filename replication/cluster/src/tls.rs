//! Mutual TLS between instances. Both sides present a certificate that the cluster's authority has signed.

use std::sync::Arc;

use cairn_config::{Config, PeerTls};
use cairn_sql_wire::TcpTransport;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::{CertificateError, ClientConfig, Error as TlsError, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::{Error, certificates};

/// The TLS configuration for incoming and outgoing peer connections.
#[derive(Clone)]
pub(crate) struct Tls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Tls {
    /// Reads the files that the configuration names. Returns `None` if TLS is not configured.
    pub(crate) fn read(config: &Config) -> Result<Option<Self>, Error> {
        let Some(PeerTls { own, authority }) = &config.iproto_tls else { return Ok(None) };
        let unusable = |error: &dyn std::fmt::Display| {
            Error::Config(format!(
                "cannot use the certificates of instance.iproto with the authority {}: {error}",
                authority.display()
            ))
        };
        let mut roots = RootCertStore::empty();
        let signers = CertificateDer::pem_file_iter(authority).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        for signer in signers.map_err(|error| unusable(&error))? {
            roots.add(signer).map_err(|error| unusable(&error))?;
        }
        let (roots, provider) = (Arc::new(roots), certificates::provider());
        let certified = certificates::read(own)?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let verifier = verifier.map_err(|error| unusable(&error))?;
        if let Some(defect) = defect(&certified.cert, verifier.as_ref()) {
            let message = format!("cannot use certificate {} between instances: {defect}", own.certificate.display());
            // The founder may have no other instance to connect to.
            if !config.founds_cluster() || !config.tiers.is_empty() {
                return Err(Error::Config(message));
            }
            tracing::warn!("{message}");
        }
        let certified = Arc::new(SingleCertAndKey::from(certified));
        let listens = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| unusable(&error))?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(certified.clone());
        let connects = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| unusable(&error))?
            .with_root_certificates(roots)
            .with_client_cert_resolver(certified);
        Ok(Some(Self { acceptor: Arc::new(listens).into(), connector: Arc::new(connects).into() }))
    }

    /// Performs the server side of the TLS handshake.
    pub(crate) async fn accept(&self, tcp: TcpStream) -> std::io::Result<TcpTransport> {
        Ok(TcpTransport::Sealed(Box::new(self.acceptor.accept(tcp).await?.into())))
    }

    /// Performs the client side of the TLS handshake. The peer's certificate must be valid for the host of `address`.
    pub(crate) async fn connect(&self, tcp: TcpStream, address: &str) -> std::io::Result<TcpTransport> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?;
        let mut stream = self.connector.connect(name, tcp).await?;
        // In TLS 1.3 the listener rejects a certificate after the handshake. It always sends first, so its verdict
        // arrives with the first read.
        if let Err(error) = stream.fill_buf().await
            && error.kind() == std::io::ErrorKind::InvalidData
        {
            let hint = "the local certificate must be valid, signed by the cluster's authority, and allow clientAuth";
            return Err(std::io::Error::other(format!("{error} ({hint})")));
        }
        Ok(TcpTransport::Sealed(Box::new(stream.into())))
    }
}

/// Returns why every instance would reject this certificate chain, whichever authority it trusts.
fn defect(chain: &[CertificateDer<'_>], verifier: &dyn ClientCertVerifier) -> Option<String> {
    let (own, intermediates) = chain.split_first()?;
    if let Err(error) = ParsedCertificate::try_from(own) {
        return Some(format!("it must be an X.509 version 3 certificate with a subjectAltName ({error})"));
    }
    let Err(TlsError::InvalidCertificate(error)) = verifier.verify_client_cert(own, intermediates, UnixTime::now())
    else {
        return None;
    };
    match error {
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            Some("its extendedKeyUsage must allow both serverAuth and clientAuth".to_owned())
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            Some("its signature algorithm is not supported: sign it with SHA-256 or SHA-384".to_owned())
        }
        _ => None,
    }
}
