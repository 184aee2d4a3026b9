//! Additional binaries that some scenarios need. `cargo chaos` and `cargo verify` build them.

use std::path::PathBuf;

use clap::ValueEnum;

/// An additional binary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Binary {
    /// The same version, linked dynamically, so that `LD_PRELOAD` works.
    Dynamic,
    /// The released version.
    Released,
    /// The agent for PKCS#11 modules.
    HsmAgent,
}

impl Binary {
    /// Returns the path of the binary, if it was built.
    #[must_use]
    pub fn path(self) -> Option<PathBuf> {
        let variable = match self {
            Self::Dynamic => "MERIDIAN_CHAOS_DYNAMIC",
            Self::Released => "MERIDIAN_CHAOS_RELEASED",
            Self::HsmAgent => "MERIDIAN_CHAOS_HSM_AGENT",
        };
        std::env::var_os(variable).map(PathBuf::from)
    }
}
