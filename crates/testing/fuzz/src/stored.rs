//! Fuzz targets for data that nodes and Regions exchange or store: envelopes and snapshots.

use meridian_model::{Partition, Region};
use meridian_replication::envelope::{decode_message, encode_message};
use meridian_replication::wire::LinkFrame;
use meridian_replication::wire::link_frame::Body;
use meridian_state::RegionState;
use prost::Message as _;

/// Decodes a frame of a link between Regions.
///
/// # Panics
/// If a decoded message changes when it is encoded and decoded again.
pub fn envelopes(frame: &[u8]) {
    let Ok(LinkFrame { body: Some(Body::Envelope(envelope)) }) = LinkFrame::decode(frame) else {
        return;
    };
    if let Ok(message) = decode_message(&envelope.message) {
        assert_eq!(decode_message(&encode_message(&message)).expect("own bytes"), message);
    }
}

/// Loads the rows of a snapshot. The input has for each row the length of its ID (one byte), the
/// length of its value (two bytes), the ID and the value.
///
/// # Panics
/// If the rows of a loaded state cannot be loaded again, or change.
pub fn snapshots(mut rest: &[u8]) {
    let mut rows = Vec::new();
    while let [id, high, low, tail @ ..] = rest {
        let id_length = usize::from(*id);
        let value_length = usize::from(u16::from_be_bytes([*high, *low]));
        let (id, tail) = tail.split_at(id_length.min(tail.len()));
        let (value, tail) = tail.split_at(value_length.min(tail.len()));
        rows.push((id, value));
        rest = tail;
    }
    let region: Region = "us-east-1".parse().expect("valid");
    if let Ok(state) = RegionState::from_rows(region.clone(), Partition::Aws, rows) {
        let written: Vec<_> = state.rows().collect();
        let again = RegionState::from_rows(region, Partition::Aws, written.clone())
            .expect("rows of a valid state");
        assert!(again.rows().eq(written));
    }
}
