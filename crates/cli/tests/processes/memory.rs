//! Memory of the process after a request: it must not contain plaintext.

use std::fs::File;
use std::os::unix::fs::FileExt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::cluster::DevOptions;
use crate::process::{Process, wait_for};

const PLAINTEXT: &str = "a plaintext that stands in no program, 64 characters long, or so";

/// Returns whether writable memory of `process` contains `needle`; `None` if this test may not read
/// it.
fn is_in_memory(process: &Process, needle: &[u8]) -> Option<bool> {
    let id = process.id();
    let maps = std::fs::read_to_string(format!("/proc/{id}/maps")).ok()?;
    let memory = File::open(format!("/proc/{id}/mem")).ok()?;
    let mut buffer = vec![0; 1 << 20];
    let zeros = buffer.clone();
    for range in maps.lines().filter(|line| line.contains(" rw")) {
        let (start, rest) = range.split_once('-').expect("start-end");
        let address = |text: &str| u64::from_str_radix(text, 16).expect("hex");
        let mut at = address(start);
        let end = address(rest.split(' ').next().expect("end"));
        while at < end {
            let len = usize::try_from(end - at).expect("fits").min(buffer.len());
            let Ok(len @ 1..) = memory.read_at(&mut buffer[..len], at) else { break };
            // Most of the allocator's memory is untouched, and a comparison is much faster than a
            // search in a debug build.
            if buffer[..len] != zeros[..len]
                && memchr::memmem::find(&buffer[..len], needle).is_some()
            {
                return Some(true);
            }
            // overlap, to find a needle that crosses the end of a piece
            at += if at + len as u64 == end || len <= needle.len() {
                len
            } else {
                len - needle.len()
            } as u64;
        }
    }
    Some(false)
}

#[test]
fn an_answered_request_leaves_no_plaintext_in_memory() {
    let dev = DevOptions::one_region(1).ephemeral().start();
    let client = dev.client("us-east-1");
    let key = client.create_key();
    let Some(is_found) = is_in_memory(&dev.process, key.as_bytes()) else {
        eprintln!(
            "SKIPPED: this test needs to read the memory of another process, which is not \
             permitted here"
        );
        return;
    };
    assert!(is_found, "the search must find the ID of an existing key");
    for _ in 0..20 {
        let ciphertext = client.encrypt(&key, PLAINTEXT);
        assert_eq!(client.decrypt(&ciphertext), PLAINTEXT);
    }
    // the three possible base64 encodings, depending on the position in the input
    let spelled =
        [0, 1, 2].map(|skipped| STANDARD.encode(&PLAINTEXT[skipped..skipped + 30]).into_bytes());
    for needle in [PLAINTEXT.as_bytes()[..30].to_vec()].into_iter().chain(spelled) {
        let is_wiped = || (is_in_memory(&dev.process, &needle) == Some(false)).then_some(());
        wait_for("the plaintext is wiped", is_wiped);
    }
}
