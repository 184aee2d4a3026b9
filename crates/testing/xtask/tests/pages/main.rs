//! Checks that the code exists which documents name.

mod architecture_page;
mod security_page;
