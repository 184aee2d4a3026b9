//! The tools, and where they come from. Built packages are tried before the compiler.

use super::Source::{Compiled, Conda, Debian};
use super::{Source, Tool, is_on_machine};

/// Checks licences, bans, sources and advisories of all dependencies.
pub(crate) const DENY: Tool = Tool {
    programs: &["cargo-deny"],
    series: Some("0.19."),
    sources: &[Conda(&["cargo-deny=0.19.0"]), Compiled("0.19.0")],
};
/// Builds the Debian package.
pub(crate) const DEB: Tool =
    Tool { programs: &["cargo-deb"], series: Some("3.8."), sources: &[Compiled("3.8.0")] };

pub(crate) const SHELLCHECK: Tool =
    any_version(&["shellcheck"], &[Conda(&["shellcheck=0.11.0"]), Debian("shellcheck")]);
pub(crate) const PROMTOOL: Tool =
    any_version(&["promtool"], &[Debian("prometheus"), Conda(&["prometheus=2.34.0"])]);
/// Observes the system calls that make entries durable.
pub(crate) const STRACE: Tool = any_version(&["strace"], &[Debian("strace")]);
/// Brings libfaketime, for wrong clocks.
pub(crate) const FAKETIME: Tool = any_version(&["faketime"], &[Debian("faketime")]);
pub(crate) const SOFTHSM: Tool = any_version(&["softhsm2-util"], &[Debian("softhsm2")]);
pub(crate) const OPENSC: Tool = any_version(&["pkcs11-tool"], &[Debian("opensc")]);
/// The alternative to the gateway.
pub(crate) const HAPROXY: Tool = any_version(&["haproxy"], &[Debian("haproxy")]);
/// Reverse proxies whose configurations are in `deploy`.
pub(crate) const NGINX: Tool = any_version(&["nginx"], &[Debian("nginx")]);
pub(crate) const CADDY: Tool = any_version(&["caddy"], &[Debian("caddy")]);
/// The browser for the tests of the console. It needs half the CPU time of the one with windows.
pub(crate) const CHROMIUM: Tool =
    any_version(&["chromium-headless-shell"], &[Debian("chromium-headless-shell")]);
pub(crate) const CHROMEDRIVER: Tool = any_version(&["chromedriver"], &[Debian("chromium-driver")]);

/// Checks the types of the console's script.
pub(crate) const TYPESCRIPT: Tool = any_version(&["tsc", "node"], &[Conda(&["typescript=5.9.3"])]);

/// Checks the style of that script.
pub(crate) const BIOME: Tool = any_version(&["biome"], &[Conda(&["biome=2.4.10"])]);

/// Checks the words of the manual.
pub(crate) const VALE: Tool = any_version(&["vale"], &[Conda(&["vale=3.13.1"])]);
/// Builds the documentation site.
pub(crate) const MDBOOK: Tool = Tool {
    programs: &["mdbook"],
    series: Some("v0.5."),
    sources: &[Conda(&["mdbook=0.5.2"]), Compiled("0.5.2")],
};
/// Checks the links of the site.
pub(crate) const LYCHEE: Tool =
    any_version(&["lychee"], &[Conda(&["lychee=0.23.0"]), Compiled("0.23.0")]);
/// Checks the GitHub workflows.
pub(crate) const ACTIONLINT: Tool = any_version(&["actionlint"], &[Conda(&["actionlint=1.7.12"])]);
/// Signs the checksums of a release.
pub(crate) const COSIGN: Tool = any_version(&["cosign"], &[Conda(&["cosign=3.0.4"])]);
pub(crate) const HELM: Tool = any_version(&["helm"], &[Conda(&["kubernetes-helm=4.2.0"])]);

/// Sends the requests of benchmarks.
pub(crate) const WRK: Tool = any_version(&["wrk"], &[Debian("wrk")]);
/// The key manager to compare with.
pub(crate) const VAULT: Tool = any_version(&["vault"], &[Conda(&["vault=2.0.1"])]);
/// A bucket for backups.
pub(crate) const MINIO: Tool =
    any_version(&["minio"], &[Conda(&["minio-server=2025.01.20.14.49.07"])]);
/// A second implementation of buckets.
pub(crate) const SEAWEEDFS: Tool = any_version(&["weed"], &[Conda(&["seaweedfs=4.18"])]);

/// Runs arm64 binaries on x86-64.
pub(crate) const QEMU: Tool = any_version(&["qemu-aarch64-static"], &[Debian("qemu-user-static")]);

const KUBERNETES: Tool = any_version(
    &["kube-apiserver", "kube-controller-manager", "kubectl", "etcd", "etcdctl"],
    &[Conda(&["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16"])],
);
/// The oldest versions of Kubernetes and Helm that the documentation names.
pub(super) const OLDEST_KUBERNETES: &[&str] =
    &["kubernetes-server=1.31.4", "kubernetes-helm=3.19.0"];
/// Builds clean Debian systems.
const MMDEBSTRAP: Tool = any_version(&["mmdebstrap"], &[Debian("mmdebstrap")]);

/// Returns the tools of `tests/packages`.
pub(crate) fn of_package_tests() -> Vec<&'static Tool> {
    // For other users than root, mmdebstrap needs a program that only root can install.
    if rustix::process::geteuid().is_root() || is_on_machine("newuidmap") {
        vec![&KUBERNETES, &HELM, &MINIO, &MMDEBSTRAP]
    } else {
        vec![&KUBERNETES, &HELM, &MINIO]
    }
}

const fn any_version(programs: &'static [&'static str], sources: &'static [Source]) -> Tool {
    Tool { programs, series: None, sources }
}
