//! The records of a search as a file of JSON lines.

use maud::html;
use meridian_api_types::admin::AuditPage;
use meridian_api_types::console::SearchAudit;

use super::query;
use crate::client::{ApiRequest, Client, Failure};
use crate::context::{FieldError, RequestContext};
use crate::forms::{Action, Done, Download, Plan};
use crate::ui::format;

const RECORDS_MAX: usize = 10_000;
const RECORDS_PER_CALL: usize = 500;
const CALLS_MAX: usize = 40;
const BYTES_MAX: usize = 16 << 20;

pub(super) fn action(context: &RequestContext) -> Action {
    let plan = |context: &RequestContext, _: &_| {
        let search = query::search(context).map_err(|it| FieldError::new("", it.message))?;
        let name = format!("audit-{}-{}", context.region(), format::date(context.now()));
        let command = query::command(context, &search, RECORDS_MAX, Some(&name)).line;
        let client = context.client.clone();
        Ok(Plan::new(vec![command], async move {
            Ok(Done::Download(collect(&client, search).await?.named(&name)))
        }))
    };
    let text = html! {
        p {
            "The file contains the newest records that match the filters, one JSON object per \
             line: "
            "at most " (format::count(RECORDS_MAX, "record")) " or " (BYTES_MAX >> 20) " MiB."
        }
        p {
            "If there may be more, the name ends with " code { "-truncated" } "; set \"Until\" to "
            "get the older ones. The name also lists any nodes whose records are missing, and \
             includes "
            code { "-with-gaps" } " if some records were lost."
        }
    };
    Action::new(context, "download", "Download records", plan)
        .text(text)
        .submit("Save file")
        .even_without_leader()
}

/// The records that were found so far.
#[derive(Debug, Default)]
struct File {
    content: Vec<u8>,
    records: usize,
    missing_nodes: Vec<u64>,
    has_gaps: bool,
    has_more: bool,
}

impl File {
    /// Adds the records of a page. Returns false if the file is full.
    fn add(&mut self, page: &AuditPage) -> bool {
        self.missing_nodes.extend(page.missing.keys());
        self.has_gaps |= !page.gaps.is_empty();
        self.has_more = !page.positions.is_empty();
        for (_, record) in &page.records {
            if self.records == RECORDS_MAX || self.content.len() + record.len() >= BYTES_MAX {
                self.has_more = true;
                return false;
            }
            self.content.extend(record.trim_end().bytes().chain([b'\n']));
            self.records += 1;
        }
        self.records < RECORDS_MAX
    }

    fn named(self, start: &str) -> Download {
        let mut parts = vec![start.to_owned()];
        parts.extend(self.missing_nodes.iter().map(|node| format!("without-node-{node}")));
        parts.extend(self.has_gaps.then(|| "with-gaps".to_owned()));
        parts.extend(self.has_more.then(|| "truncated".to_owned()));
        Download { name: parts.join("-") + ".jsonl", content: self.content }
    }
}

async fn collect(client: &Client, mut search: SearchAudit) -> Result<File, Failure> {
    let mut file = File::default();
    search.limit = Some(RECORDS_PER_CALL);
    for _ in 0..CALLS_MAX {
        let page = client.send(&search.clone().call()).await?;
        if !file.add(&page) || page.positions.is_empty() {
            break;
        }
        search.positions = Some(page.positions);
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn download(record: &str, count: usize, missing: &[u64]) -> (String, usize) {
        let mut file = File::default();
        file.add(&AuditPage {
            records: vec![(1, record.to_owned()); count],
            counts: None,
            positions: BTreeMap::new(),
            missing: missing.iter().map(|node| (*node, String::new())).collect(),
            gaps: BTreeMap::new(),
            is_key_unknown: false,
            last_use: None,
        });
        let Download { name, content } = file.named("a");
        (name, content.len() / (record.len() + 1))
    }

    #[test]
    fn the_name_says_what_the_file_lacks() {
        assert_eq!(download("{}", RECORDS_MAX, &[]), ("a.jsonl".into(), RECORDS_MAX));
        assert_eq!(download("{}", RECORDS_MAX + 1, &[]), ("a-truncated.jsonl".into(), RECORDS_MAX));
        assert_eq!(download(&"x".repeat(BYTES_MAX / 2), 2, &[]), ("a-truncated.jsonl".into(), 1));
        assert_eq!(download("{}", 1, &[3]), ("a-without-node-3.jsonl".into(), 1));
    }
}
