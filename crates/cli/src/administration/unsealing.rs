//! `meridian cluster unseal`

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;
use meridian_admin::{Passphrase, Request};
use meridian_node::seal;
use meridian_seals::Share;

use super::commands::RegionArguments;
use crate::unlock::read_share;

/// `meridian cluster unseal`
#[derive(Debug, Args)]
pub struct UnsealArguments {
    #[command(flatten)]
    place: RegionArguments,
    /// File with the passphrase; without any option, the command asks for it.
    #[arg(long, group = "means")]
    passphrase_file: Option<PathBuf>,
    /// File with one share.
    #[arg(long, group = "means")]
    share_file: Option<PathBuf>,
    /// Ask for one share.
    #[arg(long, group = "means")]
    share: bool,
    /// Use a slot that needs no operator: file, pkcs11 or kms.
    #[arg(long, group = "means")]
    automatic: bool,
}

pub(super) async fn unseal(arguments: UnsealArguments) -> Result<()> {
    let send = |share: Share| Passphrase::parse(share.text().to_string()).map(Request::UnsealShare);
    let request = if let Some(file) = &arguments.share_file {
        send(read_share(file)?)?
    } else if arguments.share {
        let typed = rpassword::prompt_password("Share of the Region's root key: ");
        send(Share::parse(&typed.context("no terminal to enter the share; use --share-file")?)?)?
    } else if arguments.automatic {
        Request::UnsealAutomatically
    } else {
        let file = arguments.passphrase_file.as_deref();
        Request::Unseal(file.map_or_else(seal::ask_passphrase, seal::read_passphrase)?)
    };
    arguments.place.request_and_print(request).await
}
