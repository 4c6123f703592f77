//! The rules for certificates in which libpq differs from the web's: version 1, names in the CN, and channel binding.

use std::net::IpAddr;

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate};
use x509_parser::signature_algorithm::RsaSsaPssParams;

const INTERMEDIATES_MAX: u32 = 8;

pub(crate) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    X509Certificate::from_der(der).map(|(_, parsed)| parsed).map_err(|_| CertificateError::BadEncoding)
}

/// Checks that a certificate is valid now, and is not restricted to other purposes than a server's.
pub(crate) fn check_usable(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (now, validity) = (now.as_secs().cast_signed(), certificate.validity());
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else if !certificate.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.server_auth)) {
        Err(CertificateError::InvalidPurpose)
    } else {
        Ok(())
    }
}

/// Returns whether a chain without name constraints leads from the certificate to a root. It serves the certificates
/// that rustls cannot judge. All arguments must have passed [`check_usable`].
pub(crate) fn has_unconstrained_chain<'a>(
    mut certificate: &'a X509Certificate<'a>,
    intermediates: &'a [X509Certificate<'a>],
    roots: &[X509Certificate<'_>],
) -> bool {
    for below in 0..=INTERMEDIATES_MAX {
        if !is_understood(certificate) || hash_bits(certificate).is_some_and(|bits| bits < 224) {
            return false;
        }
        // A root of version 1 cannot state that it is an authority, but it is its own issuer.
        let is_authority = |root: &X509Certificate<'_>| {
            root.is_ca() || root.version().0 == 0 && root.subject().as_raw() == root.issuer().as_raw()
        };
        if roots.iter().any(|root| has_issued(root, certificate, below) && is_authority(root) && is_understood(root)) {
            return true;
        }
        match intermediates.iter().find(|issuer| issuer.is_ca() && has_issued(issuer, certificate, below)) {
            Some(issuer) => certificate = issuer,
            None => return false,
        }
    }
    false
}

/// `below` is the number of authorities between the issuer and the server.
fn has_issued(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>, below: u32) -> bool {
    let length_max = || issuer.basic_constraints().ok().flatten()?.value.path_len_constraint;
    issuer.subject().as_raw() == certificate.issuer().as_raw()
        && issuer.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
        && length_max().is_none_or(|length| below <= length)
        && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

/// Returns whether no extension restricts the certificate in a way that this module does not check.
fn is_understood(certificate: &X509Certificate<'_>) -> bool {
    certificate.extensions().iter().all(|extension| match extension.parsed_extension() {
        ParsedExtension::NameConstraints(_) | ParsedExtension::ParseError { .. } => false,
        ParsedExtension::BasicConstraints(_)
        | ParsedExtension::KeyUsage(_)
        | ParsedExtension::ExtendedKeyUsage(_)
        | ParsedExtension::SubjectAlternativeName(_) => true,
        _ => !extension.critical,
    })
}

/// Matches a host as libpq does. The common name counts only without an alternative name of the host's kind.
pub(crate) fn names_host(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let address = host.parse().ok().map(|address: IpAddr| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let matches = |name: &str| match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => address.is_none() && domain.eq_ignore_ascii_case(rest),
        _ => name.eq_ignore_ascii_case(host),
    };
    let Ok(alternatives) = certificate.subject_alternative_name() else { return false };
    let mut uses_common_name = true;
    for name in alternatives.iter().flat_map(|names| &names.value.general_names) {
        match name {
            GeneralName::DNSName(name) if matches(name) => return true,
            GeneralName::IPAddress(octets) if address.as_deref() == Some(*octets) => return true,
            GeneralName::DNSName(_) => uses_common_name &= address.is_some(),
            GeneralName::IPAddress(_) => uses_common_name &= address.is_none(),
            _ => {}
        }
    }
    uses_common_name
        && certificate.subject().iter_common_name().next().is_some_and(|name| name.as_str().is_ok_and(matches))
}

/// Returns the data of the channel binding `tls-server-end-point` (RFC 5929), if the signature algorithm defines it.
pub(crate) fn end_point_hash(der: &CertificateDer<'_>) -> Option<Vec<u8>> {
    Some(match hash_bits(&parse(der).ok()?)? {
        224 => Sha224::digest(der).to_vec(),
        384 => Sha384::digest(der).to_vec(),
        512 => Sha512::digest(der).to_vec(),
        _ => Sha256::digest(der).to_vec(),
    })
}

/// Returns the size of the hash in a certificate's signature.
fn hash_bits(certificate: &X509Certificate<'_>) -> Option<u16> {
    const RSA_PSS: &str = "1.2.840.113549.1.1.10";
    let signature = &certificate.signature_algorithm;
    let mut oid = signature.algorithm.to_id_string();
    if oid == RSA_PSS {
        oid = RsaSsaPssParams::try_from(signature.parameters.as_ref()?).ok()?.hash_algorithm_oid().to_id_string();
    }
    // Each line lists a hash function and the RSA and ECDSA signatures with it.
    Some(match oid.as_str() {
        "1.2.840.113549.1.1.4" => 128,
        "1.3.14.3.2.26" | "1.3.14.3.2.29" | "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => 160,
        "2.16.840.1.101.3.4.2.4" | "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => 224,
        "2.16.840.1.101.3.4.2.1" | "1.2.840.113549.1.1.11" | "1.2.840.10045.4.3.2" => 256,
        "2.16.840.1.101.3.4.2.2" | "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => 384,
        "2.16.840.1.101.3.4.2.3" | "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => 512,
        _ => return None,
    })
}
