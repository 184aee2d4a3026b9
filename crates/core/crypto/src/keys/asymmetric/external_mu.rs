//! ML-DSA signatures over an external mu, which AWS-LC has and aws-lc-rs doesn't expose (ADR 4).
//!
//! Always true: each pointer of AWS-LC is created, used and freed within one call of this module,
//! so no other thread sees it.

use std::ffi::c_int;
use std::ptr::{NonNull, null_mut};

use aws_lc_sys::{
    ERR_clear_error, EVP_PKEY, EVP_PKEY_CTX, EVP_PKEY_CTX_free, EVP_PKEY_CTX_new, EVP_PKEY_free,
    EVP_PKEY_pqdsa_new_raw_private_key, EVP_PKEY_pqdsa_new_raw_public_key, EVP_PKEY_sign,
    EVP_PKEY_sign_init, EVP_PKEY_verify, EVP_PKEY_verify_init,
};

/// What the functions of AWS-LC return if they succeed.
const SUCCESS: c_int = 1;

/// Signs `mu` with the key `seed` of the parameter set `nid`. Returns `None` on any failure.
pub(super) fn sign(nid: c_int, seed: &[u8], mu: &[u8; 64], length: usize) -> Option<Vec<u8>> {
    // SAFETY: the function only reads the slice, and returns a new key or null.
    let operation = unsafe {
        Operation::taking(EVP_PKEY_pqdsa_new_raw_private_key(nid, seed.as_ptr(), seed.len()))
    }?;
    let context = operation.0.as_ptr();
    let mut signature = vec![0; length];
    let mut written = length;
    // SAFETY: the context is alive, and AWS-LC refuses to write more than `written` bytes.
    let is_signed = unsafe {
        EVP_PKEY_sign_init(context) == SUCCESS
            && EVP_PKEY_sign(context, signature.as_mut_ptr(), &raw mut written, mu.as_ptr(), 64)
                == SUCCESS
    };
    (is_signed && written == length).then_some(signature)
}

/// Returns whether `signature` is valid for `mu` and the raw public key `key`.
pub(super) fn verify(nid: c_int, key: &[u8], mu: &[u8; 64], signature: &[u8]) -> bool {
    // SAFETY: the function only reads the slice, and returns a new key or null.
    let operation = unsafe {
        Operation::taking(EVP_PKEY_pqdsa_new_raw_public_key(nid, key.as_ptr(), key.len()))
    };
    let Some(operation) = operation else { return false };
    let context = operation.0.as_ptr();
    // SAFETY: the context is alive, and both slices are passed with their lengths.
    unsafe {
        EVP_PKEY_verify_init(context) == SUCCESS
            && EVP_PKEY_verify(context, signature.as_ptr(), signature.len(), mu.as_ptr(), 64)
                == SUCCESS
    }
}

/// The context of one operation. Freeing it wipes its key.
struct Operation(NonNull<EVP_PKEY_CTX>);

impl Operation {
    /// # Safety
    /// `key` must be null, or a key that the caller owns and doesn't use again.
    unsafe fn taking(key: *mut EVP_PKEY) -> Option<Self> {
        let key = NonNull::new(key)?.as_ptr();
        // SAFETY: the context counts its own reference to the key, so the caller's is given up.
        let context = unsafe {
            let context = EVP_PKEY_CTX_new(key, null_mut());
            EVP_PKEY_free(key);
            context
        };
        NonNull::new(context).map(Self)
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        // SAFETY: this value is the only owner of the context. A wrong signature leaves an entry in
        // the thread's error queue, which mustn't reach the next user of AWS-LC.
        unsafe {
            EVP_PKEY_CTX_free(self.0.as_ptr());
            ERR_clear_error();
        }
    }
}
