//! The file with the root key of a Region. It has one or more slots, each of which can open the
//! key.
//!
//! `file` reads and changes the file, `slot` creates and opens one slot, `share` is the text of a
//! share, and [`passphrase`] has the spellings of a passphrase. `kms` and `pkcs11` protect the key
//! of a slot elsewhere. All functions block the thread.
//!
//! Always true: a slot is added only after it was opened once. It is removed only after another one
//! was opened that does not depend on the [`SealingKms`] whose root key this is.

mod error;
mod file;
mod kms;
pub mod passphrase;
mod pkcs11;
mod share;
mod slot;

pub use error::{Cause, ContentError, SealError, ShareError, SlotError};
pub use file::{SealFile, has_slots};
pub use kms::{KmsKey, SealingKms};
pub use pkcs11::Token;
pub use share::Share;
pub use slot::{NewSlot, Slot, Unlock};
