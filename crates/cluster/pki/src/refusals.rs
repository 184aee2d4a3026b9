//! The reason why one side of a TLS connection has refused the other's certificate.

use std::error::Error;
use std::{fmt, io};

use rustls::{AlertDescription, CertificateError};

/// A certificate that was refused during a TLS handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusedCertificate {
    /// This side has refused the certificate of the other side.
    Theirs(CertificateDefect),
    /// The other side has refused the certificate of this side.
    Ours(CertificateDefect),
}

/// What is wrong with a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertificateDefect {
    /// No trusted CA has issued it.
    UnknownCa,
    /// It has expired, or isn't valid yet. TLS has one alert for both.
    Expired,
    /// It belongs to another node or host.
    WrongName,
    /// It is for servers but was presented by a client, or the other way round.
    WrongPurpose,
    /// Anything else.
    Invalid,
}

impl RefusedCertificate {
    /// Returns the refusal that has caused `error`, if there is one.
    #[must_use]
    pub fn behind(error: &(dyn Error + 'static)) -> Option<Self> {
        std::iter::successors(Some(error), |error| cause_of(*error))
            .find_map(|cause| cause.downcast_ref())
            .and_then(Self::of)
    }

    fn of(error: &rustls::Error) -> Option<Self> {
        match error {
            rustls::Error::InvalidCertificate(error) => {
                Some(Self::Theirs(CertificateDefect::of_error(error)))
            }
            rustls::Error::AlertReceived(alert) => {
                CertificateDefect::of_alert(*alert).map(Self::Ours)
            }
            _ => None,
        }
    }
}

/// Unlike [`Error::source`], doesn't skip the error that an [`io::Error`] wraps.
fn cause_of<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

impl CertificateDefect {
    const fn of_error(error: &CertificateError) -> Self {
        match error {
            // All generated CAs have the same name, so another one shows only in the signature.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::UnknownCa,
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. } => Self::Expired,
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                Self::WrongName
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                Self::WrongPurpose
            }
            _ => Self::Invalid,
        }
    }

    const fn of_alert(alert: AlertDescription) -> Option<Self> {
        match alert {
            AlertDescription::UnknownCA | AlertDescription::DecryptError => Some(Self::UnknownCa),
            AlertDescription::CertificateExpired => Some(Self::Expired),
            AlertDescription::UnsupportedCertificate => Some(Self::WrongPurpose),
            AlertDescription::BadCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown => Some(Self::Invalid),
            _ => None,
        }
    }
}

impl fmt::Display for RefusedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Theirs(defect) => write!(f, "the other side's certificate {defect}"),
            Self::Ours(defect) => {
                write!(f, "the other side refused this side's certificate, which {defect}")
            }
        }
    }
}

impl Error for RefusedCertificate {}

impl fmt::Display for CertificateDefect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnknownCa => {
                "is from an unknown CA; both sides need the CA that issued the other's certificate"
            }
            Self::Expired => "has expired or isn't valid yet; renew it, or correct the clock",
            Self::WrongName => {
                "is for another name; check that the address leads to the right node"
            }
            Self::WrongPurpose => "was issued for another purpose",
            Self::Invalid => "is invalid or for another name",
        })
    }
}
