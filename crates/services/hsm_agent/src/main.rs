//! The `meridian-hsm-agent` binary.

#[cfg(target_feature = "crt-static")]
compile_error!(
    "PKCS#11 modules need a dynamically linked program: build it with `cargo hsm-agent`"
);

fn main() -> std::process::ExitCode {
    meridian_hsm_agent::run()
}
