//! Commands of the `meridian` binary.
//!
//! [`command_line`] parses the words, and [`commands`] has the tree of commands. Each group of
//! commands has a module. A command returns its result, and `output` shows it as text or JSON.

mod account;
mod approval;
mod audit;
mod chaos;
mod clock;
pub mod command_line;
pub mod commands;
mod configuration;
mod connection;
mod deployment;
mod dev;
mod exit_code;
mod failover;
mod fault;
mod health;
mod key_store;
mod kubernetes;
mod measurements;
mod member;
mod node;
mod output;
mod policy;
mod process;
mod quota;
mod recovery;
mod region;
mod servers;
mod shell;
mod status;
mod unlock;
mod web_console;
