//! Checks that the code exists which documents name.

mod architecture_page;
mod dockerfiles;
mod security_page;
