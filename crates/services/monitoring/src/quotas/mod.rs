//! Quotas for resources and for request rates.

pub(crate) mod api;
mod limiter;
pub mod requests;
mod shares;
mod table;

pub use limiter::{Demand, EXACT_BELOW, Limiter};
pub use shares::Shares;
pub use table::{QUOTAS, Quota, QuotaKind, Rate, Rates, thousandths, units};
