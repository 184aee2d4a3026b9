//! Decides whether a run may begin, before anything is sent.

use std::net::{IpAddr, SocketAddr};

/// Machines that the addresses of an endpoint belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    ThisMachine,
    Others,
}

/// The permissions of the user, and whether there is a terminal for questions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Permissions {
    /// `--yes`
    pub(crate) is_confirmed: bool,
    /// `--allow-plain-http`
    pub(crate) allows_plain_http: bool,
    pub(crate) has_terminal: bool,
}

/// The step before the first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Begin,
    Ask,
    Refuse(&'static str),
}

/// Returns where the endpoint is. It is on this machine only if all of its addresses are.
pub(crate) fn reach<'a>(addresses: impl IntoIterator<Item = &'a SocketAddr>) -> Reach {
    let mut addresses = addresses.into_iter().map(SocketAddr::ip).peekable();
    let is_here = addresses.peek().is_some() && addresses.all(is_loopback);
    if is_here { Reach::ThisMachine } else { Reach::Others }
}

fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

/// Decides with the endpoint's place and encryption, and with what the user has allowed.
pub(crate) fn decide(reach: Reach, is_tls: bool, permissions: Permissions) -> Decision {
    match reach {
        Reach::ThisMachine => Decision::Begin,
        Reach::Others if !is_tls && !permissions.allows_plain_http => Decision::Refuse(
            "the endpoint is on another machine and not encrypted; use https, or add \
             --allow-plain-http",
        ),
        Reach::Others if permissions.is_confirmed => Decision::Begin,
        Reach::Others if permissions.has_terminal => Decision::Ask,
        Reach::Others => Decision::Refuse(
            "the endpoint is on another machine, and there is no terminal to confirm the run; add \
             --yes",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(addresses: &[&str]) -> Reach {
        let parse = |text: &&str| SocketAddr::new(text.parse().expect("an address"), 443);
        reach(&addresses.iter().map(parse).collect::<Vec<_>>())
    }

    #[test]
    fn only_loopback_addresses_are_on_this_machine() {
        for addresses in [
            &["127.0.0.1"][..],
            &["::1"],
            &["127.0.0.1", "::1"],
            &["127.3.2.1"],
            &["::ffff:127.0.0.1"],
        ] {
            assert_eq!(place(addresses), Reach::ThisMachine, "{addresses:?}");
        }
        for addresses in [
            &[][..],
            &["192.0.2.1"],
            &["127.0.0.1", "192.0.2.1"],
            &["0.0.0.0"],
            &["::"],
            &["2001:db8::1"],
            &["::ffff:192.0.2.1"],
        ] {
            assert_eq!(place(addresses), Reach::Others, "{addresses:?}");
        }
    }

    #[test]
    fn other_machines_need_a_confirmation_and_encryption() {
        let none = Permissions::default();
        let terminal = Permissions { has_terminal: true, ..none };
        let confirmed = Permissions { is_confirmed: true, ..none };
        let plain = Permissions { allows_plain_http: true, ..confirmed };
        assert_eq!(decide(Reach::ThisMachine, false, none), Decision::Begin);
        assert_eq!(decide(Reach::Others, true, terminal), Decision::Ask);
        assert_eq!(decide(Reach::Others, true, confirmed), Decision::Begin);
        assert_eq!(decide(Reach::Others, false, plain), Decision::Begin);
        for (is_tls, permissions, part) in [
            (true, none, "--yes"),
            (false, confirmed, "--allow-plain-http"),
            (false, terminal, "--allow-plain-http"),
            (false, Permissions { allows_plain_http: true, ..none }, "--yes"),
        ] {
            let decision = decide(Reach::Others, is_tls, permissions);
            assert!(matches!(decision, Decision::Refuse(text) if text.contains(part)), "{part}");
        }
    }
}
