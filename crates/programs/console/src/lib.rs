//! The web console: HTML pages that call the API like any other client.
//!
//! Each layer uses only the ones below it:
//!
//! | layer | content |
//! |---|---|
//! | [`web`] | HTTP: sign-in, cookies, the protection of forms, assets |
//! | [`pages`] | the content of each page |
//! | [`page`] | the frame around it |
//! | [`forms`], [`listing`], [`metrics`], [`records`] | actions; lists; chart values; records |
//! | [`ui`] | cards, tables, charts and other parts |
//! | [`context`] | one request of a browser: its caller, its reads and its links |
//! | [`client`] | signed requests, and their form as commands |
//! | [`settings`] | the modes of a console |
//!
//! Always true: a page can do nothing that its caller cannot do with the API. It has no access to
//! the state of a node.

mod client;
mod context;
mod forms;
mod listing;
mod metrics;
mod page;
mod pages;
mod records;
mod settings;
mod ui;
mod web;

pub use settings::{
    Access, Credentials, Entered, Operator, PATH, Refused, Session, Sessions, Settings,
};
pub use web::{Console, WithConsole, is_console, random_code, region_of};
