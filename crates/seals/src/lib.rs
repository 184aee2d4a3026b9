//! The file with the root key of a Region. It has one or more slots, each of which can open the
//! key.
//!
//! `file` reads and changes the file, `slot` creates and opens one slot, `share` is the text of a
//! share. `kms` and `pkcs11` protect the key of a slot elsewhere. All functions block the thread.
//!
//! Always true: a slot is added only after it was opened once, and removed only after another one
//! was opened.

mod file;
mod kms;
mod pkcs11;
mod share;
mod slot;

pub use file::{SealFile, has_slots};
pub use kms::KmsKey;
pub use pkcs11::Token;
pub use share::Share;
pub use slot::{NewSlot, Slot, Unlock};
