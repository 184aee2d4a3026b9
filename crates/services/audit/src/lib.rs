//! Audit records in the format of AWS CloudTrail, and the hash-chained trail that stores them.
//!
//! [`record`] defines the form of a record. [`Trail`] writes the record of a request before the
//! response is sent. [`verify()`] checks that the trail was not changed afterwards, and
//! [`search`] finds records in it. [`witness`] lets other nodes vouch for it. The caller decides
//! for which principal and with which resources an operation is recorded; this crate only knows
//! which members of a request and response may be in a record.
//!
//! Always true: no secret reaches a record, because request parameters pass an allow-list per
//! operation.

mod anchor;
mod blocks;
mod budget;
mod chain;
mod compression;
mod elements;
mod fields;
mod files;
mod gaps;
pub mod ids;
mod index;
pub mod json;
mod limits;
mod losses;
mod maintenance;
mod own_records;
mod parameters;
pub mod record;
mod recovery;
mod retention;
pub mod search;
mod source;
mod space;
mod stored;
mod throttle;
mod trail;
pub mod verify;
pub mod witness;
mod writer;

pub use anchor::{ANCHOR_FILE, noted_end};
pub use chain::{Head, Line};
pub use elements::response_elements;
pub use gaps::GapReport;
pub use json::JsonText;
pub use limits::truncate_text_at;
pub use losses::note_restore;
pub use parameters::{MATERIAL_TAG, request_parameters};
pub use record::{
    AuditRecord, EventType, IdentityType, RecordedError, Resource, SessionContext, SessionIssuer,
    SourceAddress, TlsDetails, UserIdentity,
};
pub use recovery::{Damage, Recovery};
pub use search::TrailReader;
pub use stored::parse_record;
pub use trail::{OpenError, Trail, TrailConfig, TrailError};
pub use verify::{ChainBreak, Fault, Gap, Verified, VerifyError, verify, verify_from};
