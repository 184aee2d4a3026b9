//! Verification of signed tokens of other parties: the RSA and ECDSA algorithms of JSON Web
//! Signatures (RFC 7518, sections 3.3 and 3.4).
//!
//! Always true: the kind of the key determines which algorithms can verify with it, so a token
//! cannot select an algorithm for another kind of key.

use std::fmt;

use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::rsa::PublicKeyComponents;
use aws_lc_rs::signature::{self, ParsedPublicKey, UnparsedPublicKey, VerificationAlgorithm};

/// A signature algorithm. There are no others, especially not `none` and the HMAC algorithms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from RFC 7518
pub enum TokenAlgorithm {
    Rs256,
    Rs384,
    Rs512,
    Es256,
    Es384,
    Es512,
}

impl TokenAlgorithm {
    /// All algorithms.
    pub const ALL: [Self; 6] =
        [Self::Rs256, Self::Rs384, Self::Rs512, Self::Es256, Self::Es384, Self::Es512];

    /// The algorithm with this name; `None` if it is not supported.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|algorithm| algorithm.name() == name)
    }

    /// The name in the header of a token.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Rs256 => "RS256",
            Self::Rs384 => "RS384",
            Self::Rs512 => "RS512",
            Self::Es256 => "ES256",
            Self::Es384 => "ES384",
            Self::Es512 => "ES512",
        }
    }

    /// The curve of the keys; `None` for RSA.
    const fn curve(self) -> Option<&'static str> {
        match self {
            Self::Rs256 | Self::Rs384 | Self::Rs512 => None,
            Self::Es256 => Some("P-256"),
            Self::Es384 => Some("P-384"),
            Self::Es512 => Some("P-521"),
        }
    }

    fn verification(self) -> &'static dyn VerificationAlgorithm {
        match self {
            Self::Rs256 => &signature::RSA_PKCS1_2048_8192_SHA256,
            Self::Rs384 => &signature::RSA_PKCS1_2048_8192_SHA384,
            Self::Rs512 => &signature::RSA_PKCS1_2048_8192_SHA512,
            Self::Es256 => &signature::ECDSA_P256_SHA256_FIXED,
            Self::Es384 => &signature::ECDSA_P384_SHA384_FIXED,
            Self::Es512 => &signature::ECDSA_P521_SHA512_FIXED,
        }
    }
}

/// A public key that verifies tokens.
#[derive(Clone)]
pub struct TokenKey {
    /// `None` for RSA keys, which can use every hash function.
    algorithm: Option<TokenAlgorithm>,
    /// A `SubjectPublicKeyInfo` in DER for RSA, an uncompressed point for the curves.
    encoded: Vec<u8>,
}

impl TokenKey {
    /// Parses an RSA key of 2048 to 4096 bits from its modulus and exponent, both big-endian.
    #[must_use]
    pub fn rsa(modulus: &[u8], exponent: &[u8]) -> Option<Self> {
        let (n, e) = (without_zeros(modulus), without_zeros(exponent));
        if !(RSA_LEN_MIN..=RSA_LEN_MAX).contains(&n.len()) || e.len() > RSA_EXPONENT_LEN_MAX {
            return None;
        }
        let der: PublicKeyX509Der<'_> = PublicKeyComponents { n, e }.as_der().ok()?;
        let encoded = der.as_ref().to_vec();
        ParsedPublicKey::new(TokenAlgorithm::Rs256.verification(), &encoded).ok()?;
        Some(Self { algorithm: None, encoded })
    }

    /// Parses a key on the curve `P-256`, `P-384` or `P-521` from its coordinates, both big-endian
    /// with the length of the field.
    #[must_use]
    pub fn elliptic(curve: &str, x: &[u8], y: &[u8]) -> Option<Self> {
        let algorithm =
            TokenAlgorithm::ALL.into_iter().find(|known| known.curve() == Some(curve))?;
        if x.len() != y.len() {
            return None;
        }
        let encoded = [&[UNCOMPRESSED], x, y].concat();
        // also checks that the point is on the curve
        ParsedPublicKey::new(algorithm.verification(), &encoded).ok()?;
        Some(Self { algorithm: Some(algorithm), encoded })
    }

    /// True if tokens with `algorithm` can be verified with this key.
    #[must_use]
    pub fn supports(&self, algorithm: TokenAlgorithm) -> bool {
        match self.algorithm {
            Some(own) => own == algorithm,
            None => algorithm.curve().is_none(),
        }
    }

    /// Returns whether `signature` is a signature of `message` by the owner of this key.
    #[must_use]
    pub fn verifies(&self, algorithm: TokenAlgorithm, message: &[u8], signature: &[u8]) -> bool {
        self.supports(algorithm)
            && UnparsedPublicKey::new(algorithm.verification(), &self.encoded)
                .verify(message, signature)
                .is_ok()
    }
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.algorithm.and_then(TokenAlgorithm::curve).unwrap_or("RSA");
        write!(f, "TokenKey({kind})")
    }
}

fn without_zeros(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    &number[zeros..]
}

/// 2048 bits.
const RSA_LEN_MIN: usize = 256;
/// 4096 bits. Larger keys would make each verification slower.
const RSA_LEN_MAX: usize = 512;
/// The usual exponent, 65537, has three bytes.
const RSA_EXPONENT_LEN_MAX: usize = 4;
/// First byte of an uncompressed point (SEC 1, section 2.3.3).
const UNCOMPRESSED: u8 = 4;

#[cfg(test)]
mod tests {
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{EcdsaKeyPair, EcdsaSigningAlgorithm, KeyPair};

    use super::*;

    const MESSAGE: &[u8] = b"header.claims";

    #[test]
    fn curves_verify_with_their_own_algorithm_only() {
        let curves: [(&str, &'static EcdsaSigningAlgorithm, TokenAlgorithm); 3] = [
            ("P-256", &signature::ECDSA_P256_SHA256_FIXED_SIGNING, TokenAlgorithm::Es256),
            ("P-384", &signature::ECDSA_P384_SHA384_FIXED_SIGNING, TokenAlgorithm::Es384),
            ("P-521", &signature::ECDSA_P521_SHA512_FIXED_SIGNING, TokenAlgorithm::Es512),
        ];
        for (curve, signing, own) in curves {
            let pair = EcdsaKeyPair::generate(signing).expect("random");
            let point = pair.public_key().as_ref()[1..].to_vec();
            let (x, y) = point.split_at(point.len() / 2);
            let key = TokenKey::elliptic(curve, x, y).expect("on the curve");
            let made = pair.sign(&SystemRandom::new(), MESSAGE).expect("signed");
            for algorithm in TokenAlgorithm::ALL {
                let is_verified = key.verifies(algorithm, MESSAGE, made.as_ref());
                assert_eq!(is_verified, algorithm == own, "{curve} {algorithm:?}");
            }
            assert!(!key.verifies(own, b"header.other", made.as_ref()));
            assert!(!key.verifies(own, MESSAGE, &made.as_ref()[1..]));
            assert!(!key.verifies(own, MESSAGE, &vec![0; made.as_ref().len()]), "r = s = 0");
            assert!(TokenKey::elliptic(curve, y, x).is_none(), "not on the curve");
            assert!(TokenKey::elliptic("secp256k1", x, y).is_none());
        }
    }

    #[test]
    fn rsa_keys_have_limits() {
        let modulus = |len: usize| {
            let mut modulus = vec![0xff; len];
            modulus[len - 1] = 0xfd;
            modulus
        };
        for (n, e, is_accepted) in [
            (modulus(256), &[1, 0, 1][..], true),
            ([&[0][..], &modulus(256)].concat(), &[0, 1, 0, 1], true),
            (modulus(255), &[1, 0, 1], false),
            (modulus(513), &[1, 0, 1], false),
            (modulus(256), &[1, 0, 0, 0, 1], false),
            (modulus(256), &[], false),
            (modulus(256), &[1], false),
            (modulus(256), &[2], false),
            (Vec::new(), &[1, 0, 1], false),
        ] {
            assert_eq!(TokenKey::rsa(&n, e).is_some(), is_accepted, "{} {e:?}", n.len());
        }
    }

    #[test]
    fn other_algorithms_do_not_exist() {
        for name in ["none", "None", "", "HS256", "PS256", "rs256", "EdDSA", "ES256K"] {
            assert_eq!(TokenAlgorithm::from_name(name), None, "{name}");
        }
        for algorithm in TokenAlgorithm::ALL {
            assert_eq!(TokenAlgorithm::from_name(algorithm.name()), Some(algorithm));
        }
    }
}
