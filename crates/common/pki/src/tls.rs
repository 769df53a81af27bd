//! The one certificate verifier for rustls. Each port supplies its own check of the peer's chain; the proof
//! that the peer holds the certificate's key is the same everywhere.

use std::fmt;

use der::{Decode as _, Encode as _};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible,
    SignatureScheme,
};
use x509_cert::spki::SubjectPublicKeyInfoRef;

use crate::Certificate;

type ChainCheckFn = dyn Fn(&[u8], &[CertificateDer<'_>], u64) -> Result<(), Error> + Send + Sync;

/// Verifies a TLS 1.3 server or client.
pub struct TlsVerifier {
    check: Box<ChainCheckFn>,
    algorithms: WebPkiSupportedAlgorithms,
    schemes: Vec<SignatureScheme>,
    asked: bool,
    required: bool,
    allows_tls12: bool,
}

impl TlsVerifier {
    /// `check` gets the peer's certificate, the rest of its chain, and the time in seconds since 1970.
    pub fn new(
        check: impl Fn(&[u8], &[CertificateDer<'_>], u64) -> Result<(), Error> + Send + Sync + 'static,
    ) -> Self {
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        let schemes = algorithms.supported_schemes();
        Self {
            check: Box::new(check),
            algorithms,
            schemes,
            asked: true,
            required: true,
            allows_tls12: false,
        }
    }

    /// Judges the peer's own certificate alone, as a pin does: issuers and dates do not count.
    pub fn accepting(accepts: impl Fn(&Certificate) -> bool + Send + Sync + 'static) -> Self {
        Self::new(move |certificate, _, _| {
            let refusal = CertificateError::ApplicationVerificationFailure;
            if accepts(&parse(certificate)?) { Ok(()) } else { Err(refusal.into()) }
        })
    }

    /// Offers the peer only this signature scheme.
    #[must_use]
    pub fn offering(self, scheme: SignatureScheme) -> Self {
        Self { schemes: vec![scheme], ..self }
    }

    /// Takes TLS 1.2 too.
    #[must_use]
    pub fn allowing_tls12(self) -> Self {
        Self { allows_tls12: true, ..self }
    }

    /// Whether a server asks for a client certificate, and whether it requires one. By default it does both.
    #[must_use]
    pub fn client_certificate(self, asked: bool, required: bool) -> Self {
        Self { asked, required, ..self }
    }
}

impl fmt::Debug for TlsVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Verifier")
    }
}

/// The methods that rustls's two traits have in common.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            if !self.allows_tls12 {
                return Err(PeerIncompatible::Tls12NotOffered.into());
            }
            let key = parse(certificate)?.public_key;
            let (scheme, signature) = (signed.scheme, signed.signature());
            match is_tls12_signature_valid(message, &key, scheme, signature, &self.algorithms) {
                Ok(true) => Ok(HandshakeSignatureValid::assertion()),
                Ok(false) => Err(CertificateError::BadSignature.into()),
                Err(_) => Err(CertificateError::BadEncoding.into()),
            }
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            // Verify with the raw key, because rustls's own parser refuses X.509 v1.
            let key = parse(certificate)?.public_key.into();
            verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.schemes.clone()
        }
    };
}

impl ServerCertVerifier for TlsVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        (self.check)(certificate, rest, now.as_secs()).map(|()| ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ClientCertVerifier for TlsVerifier {
    fn offer_client_auth(&self) -> bool {
        self.asked
    }

    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        (self.check)(certificate, rest, now.as_secs()).map(|()| ClientCertVerified::assertion())
    }

    handshake_signatures!();
}

/// rustls has no such function for a raw key, and its parser refuses X.509 v1. In TLS 1.2 a scheme does not name the
/// curve, so the key chooses among the scheme's algorithms.
fn is_tls12_signature_valid(
    message: &[u8],
    key: &[u8],
    scheme: SignatureScheme,
    signature: &[u8],
    algorithms: &WebPkiSupportedAlgorithms,
) -> der::Result<bool> {
    let info = SubjectPublicKeyInfoRef::from_der(key)?;
    let key_algorithm =
        [info.algorithm.oid.to_der()?, info.algorithm.parameters.to_der()?].concat();
    let algorithm = algorithms
        .mapping
        .iter()
        .filter(|(known, _)| *known == scheme)
        .flat_map(|(_, algorithms)| algorithms.iter())
        .find(|algorithm| algorithm.public_key_alg_id().as_ref() == key_algorithm.as_slice());
    Ok(algorithm.zip(info.subject_public_key.as_bytes()).is_some_and(|(algorithm, key)| {
        algorithm.verify_signature(key, message, signature).is_ok()
    }))
}

fn parse(certificate: &[u8]) -> Result<Certificate, Error> {
    Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

/// The TLS server name by which a client says which customerCA it trusts. While a cluster changes its CA, the HSMs
/// choose their certificate by it.
#[must_use]
pub fn server_name_for(customer_ca: &crate::Certificate) -> String {
    format!("{}.strongroom.invalid", strongroom_files::hex(&customer_ca.public_key_sha256()[..16]))
}

/// Entry points for the fuzz targets.
#[doc(hidden)]
pub mod fuzzing {
    /// Whether a TLS 1.2 peer with this key (SubjectPublicKeyInfo) has signed the message under this scheme.
    #[must_use]
    pub fn tls12_signature(message: &[u8], key: &[u8], scheme: u16, signature: &[u8]) -> bool {
        let algorithms = super::aws_lc_rs::default_provider().signature_verification_algorithms;
        super::is_tls12_signature_valid(message, key, scheme.into(), signature, &algorithms)
            .unwrap_or(false)
    }
}
