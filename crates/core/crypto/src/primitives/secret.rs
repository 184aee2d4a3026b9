//! Secret bytes: they cannot be cloned, compared with `==` or serialised, and `Debug` prints only
//! their length.
//!
//! The bytes are in memory that is locked if the system permits it, and excluded from core dumps;
//! see [`locking_status`](crate::locking_status). Moving a secret copies only a pointer, so no copy
//! of the bytes stays behind.
//!
//! Always true: the bytes are wiped before their memory is used for anything else, even if filling
//! them fails.

use std::fmt;

use subtle::{Choice, ConstantTimeEq};
use zeroize::Zeroize;

use crate::primitives::locked::LockedBytes;
use crate::primitives::random::{self, RandomError};

/// A secret of exactly `N` bytes.
pub struct Secret<const N: usize>(LockedBytes);

impl<const N: usize> Secret<N> {
    /// Creates a secret whose bytes `fill` writes in place. If `fill` fails, they are wiped.
    ///
    /// # Errors
    /// The error of `fill`.
    pub fn try_init<E>(fill: impl FnOnce(&mut [u8; N]) -> Result<(), E>) -> Result<Self, E> {
        let mut memory = LockedBytes::zeroed(N);
        fill(memory.as_mut_slice().try_into().expect("N bytes were allocated"))?;
        Ok(Self(memory))
    }

    /// Like [`Secret::try_init`], for a `fill` that cannot fail.
    pub fn init(fill: impl FnOnce(&mut [u8; N])) -> Self {
        let mut memory = LockedBytes::zeroed(N);
        fill(memory.as_mut_slice().try_into().expect("N bytes were allocated"));
        Self(memory)
    }

    /// Returns `N` bytes from the operating system's generator.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn random() -> Result<Self, RandomError> {
        Self::try_init(|bytes| random::fill(bytes))
    }

    /// Copies `source` into a secret and wipes `source`.
    pub fn take(source: &mut [u8; N]) -> Self {
        let secret = Self::init(|bytes| bytes.copy_from_slice(source));
        source.zeroize();
        secret
    }

    /// Returns the bytes. This is the only way to read them: search for it to review every use.
    #[must_use]
    pub fn expose(&self) -> &[u8; N] {
        self.0.as_slice().try_into().expect("N bytes were allocated")
    }
}

impl<const N: usize> fmt::Debug for Secret<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret({N} bytes)")
    }
}

impl<const N: usize> ConstantTimeEq for Secret<N> {
    fn ct_eq(&self, other: &Self) -> Choice {
        self.0.as_slice().ct_eq(other.0.as_slice())
    }
}

/// A secret whose length is known only at run time. The length is not secret.
pub struct SecretBytes(LockedBytes);

impl SecretBytes {
    /// Creates a secret of `len` bytes that `fill` writes in place. If `fill` fails, they are
    /// wiped.
    ///
    /// # Errors
    /// The error of `fill`.
    pub fn try_init<E>(
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Self, E> {
        let mut memory = LockedBytes::zeroed(len);
        fill(memory.as_mut_slice())?;
        Ok(Self(memory))
    }

    /// Like [`SecretBytes::try_init`], for a `fill` that cannot fail.
    pub fn init(len: usize, fill: impl FnOnce(&mut [u8])) -> Self {
        let mut memory = LockedBytes::zeroed(len);
        fill(memory.as_mut_slice());
        Self(memory)
    }

    /// Returns `len` bytes from the operating system's generator.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn random(len: usize) -> Result<Self, RandomError> {
        Self::try_init(len, random::fill)
    }

    /// Copies `source` into a secret. `source` is not wiped; the caller must do that if necessary.
    #[must_use]
    pub fn copy_from(source: &[u8]) -> Self {
        Self::init(source.len(), |bytes| bytes.copy_from_slice(source))
    }

    /// Copies `source` into a secret and wipes `source`.
    #[must_use]
    pub fn take(mut source: Vec<u8>) -> Self {
        let secret = Self::copy_from(&source);
        source.zeroize();
        secret
    }

    /// Returns the bytes. This is the only way to read them: search for it to review every use.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        self.0.as_slice()
    }

    /// Replaces each byte in place.
    pub(crate) fn map_bytes(&mut self, replace: impl Fn(u8) -> u8) {
        self.0.as_mut_slice().iter_mut().for_each(|byte| *byte = replace(*byte));
    }

    /// Length in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.as_slice().len()
    }

    /// True if the length is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretBytes({} bytes)", self.len())
    }
}

impl ConstantTimeEq for SecretBytes {
    /// Takes constant time if the lengths are equal, and returns immediately if they differ.
    fn ct_eq(&self, other: &Self) -> Choice {
        self.expose().ct_eq(other.expose())
    }
}

/// Runs `work` and then overwrites the stack that it used, which may contain copies of keys.
///
/// The compiler may copy values from one stack frame to another, and expanded keys do not fit into
/// registers. `STACK` is the estimated number of bytes that `work` uses. The result of `work` may
/// contain secrets only in memory for secrets.
pub(crate) fn on_wiped_stack<const STACK: usize, T>(work: impl FnOnce() -> T) -> T {
    #[inline(never)] // its frame must be below that of the caller, or it would not be wiped
    fn below<T>(work: impl FnOnce() -> T) -> T {
        work()
    }
    let result = below(work);
    zeroize::zeroize_stack::<STACK>();
    result
}

/// Stack bytes for expanding a key and sealing or opening a short text with it, even in unoptimised
/// builds.
pub(crate) const AEAD_STACK: usize = 32 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_tells_type_and_length_only() {
        let secret = Secret::<4>::init(|bytes| *bytes = *b"Pa55");
        assert_eq!(format!("{secret:?}"), "Secret(4 bytes)");
        assert_eq!(format!("{:?}", SecretBytes::copy_from(b"Pa55word")), "SecretBytes(8 bytes)");
    }

    #[test]
    fn taking_bytes_wipes_their_source() {
        let mut source = *b"0123456789abcdef";
        let secret = Secret::take(&mut source);
        assert_eq!(secret.expose(), b"0123456789abcdef");
        assert_eq!(source, [0; 16]);
    }

    #[test]
    fn a_failed_fill_gives_its_error() {
        assert_eq!(Secret::<8>::try_init(|_| Err("no")).map(|_| ()), Err("no"));
        assert_eq!(SecretBytes::try_init(8, |_| Err("no")).map(|_| ()), Err("no"));
    }

    #[test]
    fn equality_is_by_content() {
        let one = Secret::<32>::random().expect("random");
        let two = Secret::<32>::random().expect("random");
        assert!(bool::from(one.ct_eq(&one)));
        assert!(!bool::from(one.ct_eq(&two)));
        assert!(!bool::from(SecretBytes::copy_from(b"a").ct_eq(&SecretBytes::copy_from(b"ab"))));
    }
}
