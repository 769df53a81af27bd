//! The customer's CA: a file that the configuration names, or text in the configuration itself.

use std::{fmt, path::PathBuf};

use strongroom_files::pem;
use strongroom_pki::Certificate;

use super::read_trusted_bytes;
use crate::Error;

/// Where the certificate of the customer's self-signed CA is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HsmCa {
    /// `hsm_ca_file`: `customerCA.crt`.
    File(PathBuf),
    /// `hsm_ca`: the certificate in PEM.
    Inline(String),
}

impl HsmCa {
    /// Reads the certificate.
    ///
    /// # Errors
    /// [`Error::Config`] if the file cannot be read, or there is no certificate.
    pub fn certificate(&self) -> Result<Certificate, Error> {
        let fault = |problem: String| {
            Error::Config(match self {
                Self::File(path) => format!("hsm_ca_file {}: {problem}", path.display()),
                Self::Inline(_) => format!("{self}: {problem}"),
            })
        };
        let der = match self {
            Self::File(path) => pem::certificate(&read_trusted_bytes(path).map_err(fault)?),
            Self::Inline(text) => pem::certificate(text.as_bytes()),
        };
        let der = der.map_err(|why| fault(format!("must hold customerCA's certificate: {why}")))?;
        Certificate::from_der(&der)
            .map_err(|malformed| fault(format!("is not an X.509 certificate: {malformed}")))
    }

    /// The configuration's member that it comes from.
    pub(crate) fn member(&self) -> &'static str {
        match self {
            Self::File(_) => "hsm_ca_file",
            Self::Inline(_) => "hsm_ca",
        }
    }
}

/// Its place, for messages.
impl fmt::Display for HsmCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Inline(_) => f.write_str("the configuration's hsm_ca"),
        }
    }
}
