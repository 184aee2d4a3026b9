//! The threads of the agent. They take turns to read a call, and each executes the one it has read.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Once, OnceLock};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use zeroize::Zeroizing;

use crate::protocol::{self, AgentCall};
use crate::token::Token;

/// Time for running calls and the logout after the node has closed the socket.
const EXIT_TIME_MAX: Duration = Duration::from_secs(2);

/// Executes calls until the socket is closed. The node sends at most `sessions` at a time.
pub(crate) fn serve(socket: &UnixStream, module: &Path, label: &str, sessions: u8) {
    let (reader, writer) = (Mutex::new(socket), Mutex::new(socket));
    let token = OnceLock::new();
    let ending = Once::new();
    let work = || {
        while let Some((number, call)) = read(&reader) {
            let token = token.get_or_init(|| Token::open(module, label));
            let reply = token.as_ref().map_err(Clone::clone).and_then(|token| token.execute(call));
            let frame = Zeroizing::new(protocol::encode(number, &reply));
            if writer.lock().write_all(&frame).is_err() {
                break;
            }
        }
        ending.call_once(exit_soon);
    };
    thread::scope(|scope| {
        for _ in 0..sessions {
            scope.spawn(work);
        }
        work(); // one thread more, which notices the end of the node even if all calls hang
    });
    if let Some(Ok(token)) = token.into_inner() {
        token.close();
    }
}

/// Reads without a buffer, in which passwords would stay.
fn read(reader: &Mutex<&UnixStream>) -> Option<(u64, AgentCall)> {
    let mut socket = reader.lock();
    let mut head = [0; 4];
    socket.read_exact(&mut head).ok()?;
    let mut body = Zeroizing::new(vec![0; protocol::body_len(head)?]);
    socket.read_exact(&mut body).ok()?;
    drop(socket);
    protocol::decode(&body)
}

fn exit_soon() {
    thread::spawn(|| {
        thread::sleep(EXIT_TIME_MAX);
        std::process::abort(); // `exit` would run handlers of the module, which hangs
    });
}
