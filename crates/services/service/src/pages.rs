//! Pagination of lists: page sizes and markers.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meridian_model::ServiceError;

/// One page of a list.
#[derive(Debug)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// Marker of the next page; `None` on the last page.
    pub(crate) next_marker: Option<String>,
}

/// Returns the first `page_size` of `items`. `last` returns the text that identifies an item in a
/// marker.
pub(crate) fn page<T>(
    items: impl Iterator<Item = T>,
    limit: usize,
    last: impl Fn(&T) -> String,
) -> Page<T> {
    let mut items: Vec<T> = items.take(limit + 1).collect();
    let is_truncated = items.len() > limit;
    items.truncate(limit);
    let next_marker = items.last().filter(|_| is_truncated).map(|item| encode_marker(&last(item)));
    Page { items, next_marker }
}

/// The item that reaches this size is the last one on its page.
const PAGE_BYTES: usize = 2 << 20;

impl<T> Page<T> {
    /// Converts the items for the response, and ends the page early if they are large.
    pub(crate) fn render<U>(
        self,
        last: impl Fn(&T) -> String,
        show: impl Fn(&T) -> U,
        size: impl Fn(&U) -> usize,
    ) -> Page<U> {
        let mut items = Vec::new();
        let mut bytes = 0;
        for item in &self.items {
            let shown = show(item);
            bytes += size(&shown);
            items.push(shown);
            if bytes >= PAGE_BYTES && items.len() < self.items.len() {
                return Page { items, next_marker: Some(encode_marker(&last(item))) };
            }
        }
        Page { items, next_marker: self.next_marker }
    }
}

/// Returns the page size of a request: `default` if it has none, and at most `most`. The API allows
/// pages that are smaller than requested.
pub(crate) fn page_size(requested: Option<u32>, default: u32, most: u32) -> usize {
    requested.unwrap_or(default).min(most) as usize
}

/// Parses the marker of a request. Returns the last item of the previous page.
pub(crate) fn parse_marker<T: std::str::FromStr>(
    marker: Option<&str>,
) -> Result<Option<T>, ServiceError> {
    marker.map(decode_marker).transpose()
}

const PREFIX: &str = "v1:";

pub(crate) fn encode_marker(last: &str) -> String {
    URL_SAFE_NO_PAD.encode(format!("{PREFIX}{last}"))
}

fn decode_marker<T: std::str::FromStr>(marker: &str) -> Result<T, ServiceError> {
    let decoded =
        URL_SAFE_NO_PAD.decode(marker).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    decoded
        .and_then(|text| text.strip_prefix(PREFIX)?.parse().ok())
        .ok_or_else(ServiceError::invalid_marker)
}

#[cfg(test)]
mod tests {
    use meridian_model::ErrorCode;

    use super::*;

    #[test]
    fn pages_cover_every_item_once() {
        let mut seen = Vec::new();
        let mut marker: Option<String> = None;
        loop {
            let start = parse_marker::<u32>(marker.as_deref())
                .expect("own marker")
                .map_or(0, |last| last + 1);
            let page = page(start..10, 3, ToString::to_string);
            seen.extend(page.items);
            marker = page.next_marker;
            if marker.is_none() {
                break;
            }
        }
        assert_eq!(seen, (0..10).collect::<Vec<u32>>());
    }

    #[test]
    fn a_full_last_page_is_not_truncated() {
        assert!(page(0..3, 3, ToString::to_string).next_marker.is_none());
    }

    #[test]
    fn foreign_markers_are_refused() {
        for marker in ["", "x", "djE6", "!!!!"] {
            assert_eq!(
                parse_marker::<u32>(Some(marker)).expect_err(marker).code,
                ErrorCode::InvalidMarker
            );
        }
    }

    #[test]
    fn large_items_end_a_page_early() {
        let render = |count: u32| {
            page(0..count, 10, u32::to_string)
                .render(u32::to_string, u32::clone, |_| PAGE_BYTES / 2)
        };
        assert_eq!(
            (render(5).items, render(5).next_marker),
            (vec![0, 1], Some(encode_marker("1")))
        );
        assert_eq!(render(2).next_marker, None);
    }
}
