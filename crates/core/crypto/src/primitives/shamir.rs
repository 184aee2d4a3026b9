//! Shamir's secret sharing (1979), for each byte in the field of AES.
//!
//! Always true: coefficients and shares are in locked memory, and no branch or index depends on
//! them.

use std::collections::BTreeMap;

use crate::primitives::aead::KEY_LEN;
use crate::{RandomError, Secret};

/// Shares by their number, which starts at 1.
pub type Shares = BTreeMap<u8, Secret<KEY_LEN>>;

/// Returns `count` shares, of which any `threshold` restore the secret.
///
/// # Errors
/// If the random number generator fails.
pub fn split(secret: &Secret<KEY_LEN>, threshold: u8, count: u8) -> Result<Shares, RandomError> {
    let random: Vec<Secret<KEY_LEN>> =
        (1..threshold).map(|_| Secret::random()).collect::<Result<_, _>>()?;
    let value_at = |x: u8| {
        Secret::init(|share: &mut [u8; KEY_LEN]| {
            for coefficient in random.iter().chain([secret]) {
                for (byte, summand) in share.iter_mut().zip(coefficient.expose()) {
                    *byte = multiply(*byte, x) ^ summand;
                }
            }
        })
    };
    Ok((1..=count).map(|x| (x, value_at(x))).collect())
}

/// Returns the secret. With too few or wrong shares, the result is unrelated to it.
#[must_use]
pub fn combine(shares: &Shares) -> Secret<KEY_LEN> {
    Secret::init(|secret: &mut [u8; KEY_LEN]| {
        for (x, share) in shares {
            let others = shares.keys().filter(|other| *other != x);
            let weight = others.map(|other| multiply(*other, invert(other ^ x))).fold(1, multiply);
            for (byte, part) in secret.iter_mut().zip(share.expose()) {
                *byte ^= multiply(*part, weight);
            }
        }
    })
}

fn multiply(mut left: u8, right: u8) -> u8 {
    let mut product = 0;
    for bit in 0..8 {
        product ^= left & ((right >> bit) & 1).wrapping_neg();
        left = (left << 1) ^ (0x1b & (left >> 7).wrapping_neg());
    }
    product
}

fn invert(value: u8) -> u8 {
    std::iter::repeat_n(value, 254).fold(1, multiply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_is_that_of_fips_197() {
        assert_eq!((multiply(0x57, 0x83), multiply(0x57, 0x13)), (0xc1, 0xfe));
        assert!((1..=255).all(|value| multiply(value, invert(value)) == 1));
    }

    #[test]
    fn exactly_the_subsets_that_reach_the_threshold_restore_the_secret() {
        let secret = Secret::random().unwrap();
        for threshold in 2..=5 {
            for subset in 0_u8..32 {
                let mut shares = split(&secret, threshold, 5).unwrap();
                shares.retain(|x, _| subset & (1 << (x - 1)) != 0);
                let is_restored = combine(&shares).expose() == secret.expose();
                assert_eq!(is_restored, shares.len() >= usize::from(threshold));
            }
        }
    }
}
