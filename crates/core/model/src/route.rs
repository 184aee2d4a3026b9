//! The route of each operation: which node runs it, and whether it changes anything.

use crate::Operation;

/// Pattern for all operations of a route. `route!(Read: Operation)` matches an [`Operation`],
/// `route!(Read: Request(_))` a `Request`.
///
/// The dispatch tables use it instead of `_`, so that a new operation does not compile before it
/// has a route and a handler.
#[macro_export]
macro_rules! route {
    (Cryptography: $type:ident $(($any:tt))?) => {
        $type::Encrypt $(($any))?
            | $type::Decrypt $(($any))?
            | $type::ReEncrypt $(($any))?
            | $type::GenerateDataKey $(($any))?
            | $type::GenerateDataKeyWithoutPlaintext $(($any))?
            | $type::GenerateRandom $(($any))?
            | $type::GenerateDataKeyPair $(($any))?
            | $type::GenerateDataKeyPairWithoutPlaintext $(($any))?
            | $type::Sign $(($any))?
            | $type::Verify $(($any))?
            | $type::GetPublicKey $(($any))?
            | $type::GenerateMac $(($any))?
            | $type::VerifyMac $(($any))?
            | $type::DeriveSharedSecret $(($any))?
            | $type::Encapsulate $(($any))?
            | $type::Decapsulate $(($any))?
    };
    (Read: $type:ident $(($any:tt))?) => {
        $type::DescribeKey $(($any))?
            | $type::ListKeys $(($any))?
            | $type::ListAliases $(($any))?
            | $type::ListResourceTags $(($any))?
            | $type::GetKeyLastUsage $(($any))?
            | $type::GetKeyPolicy $(($any))?
            | $type::ListGrants $(($any))?
            | $type::ListRetirableGrants $(($any))?
            | $type::ListKeyPolicies $(($any))?
            | $type::GetKeyRotationStatus $(($any))?
            | $type::ListKeyRotations $(($any))?
            | $type::GetParametersForImport $(($any))?
            | $type::DescribeCustomKeyStores $(($any))?
    };
    (Change: $type:ident $(($any:tt))?) => {
        $type::CreateKey $(($any))?
            | $type::UpdateKeyDescription $(($any))?
            | $type::EnableKey $(($any))?
            | $type::DisableKey $(($any))?
            | $type::ScheduleKeyDeletion $(($any))?
            | $type::CancelKeyDeletion $(($any))?
            | $type::CreateAlias $(($any))?
            | $type::UpdateAlias $(($any))?
            | $type::DeleteAlias $(($any))?
            | $type::TagResource $(($any))?
            | $type::UntagResource $(($any))?
            | $type::PutKeyPolicy $(($any))?
            | $type::CreateGrant $(($any))?
            | $type::RetireGrant $(($any))?
            | $type::RevokeGrant $(($any))?
            | $type::ReplicateKey $(($any))?
            | $type::EnableKeyRotation $(($any))?
            | $type::DisableKeyRotation $(($any))?
            | $type::RotateKeyOnDemand $(($any))?
            | $type::UpdatePrimaryRegion $(($any))?
            | $type::ImportKeyMaterial $(($any))?
            | $type::DeleteImportedKeyMaterial $(($any))?
            | $type::ConnectCustomKeyStore $(($any))?
            | $type::CreateCustomKeyStore $(($any))?
            | $type::DeleteCustomKeyStore $(($any))?
            | $type::DisconnectCustomKeyStore $(($any))?
            | $type::UpdateCustomKeyStore $(($any))?
    };
}

/// The node that runs an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The node that receives the request, on its applied state.
    Cryptography,
    /// The node that receives the request, after a read barrier.
    Read,
    /// The leader.
    Change,
}

impl Route {
    /// Returns the route of `operation`.
    #[must_use]
    pub const fn of(operation: Operation) -> Self {
        match operation {
            route!(Cryptography: Operation) => Self::Cryptography,
            route!(Read: Operation) => Self::Read,
            route!(Change: Operation) => Self::Change,
        }
    }
}
