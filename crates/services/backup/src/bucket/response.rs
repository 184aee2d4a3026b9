//! Responses of the S3 API. Namespaces and unknown elements are ignored, because they differ among
//! stores.

use serde::Deserialize;

use crate::BucketError;

/// The variants are the root elements.
#[derive(Deserialize)]
enum Document {
    #[serde(rename = "ListBucketResult")]
    Listing(Listing),
    #[serde(rename = "InitiateMultipartUploadResult", rename_all = "PascalCase")]
    Created { upload_id: String },
    #[serde(rename = "CompleteMultipartUploadResult")]
    Completed {},
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Listing {
    contents: Vec<Object>,
    is_truncated: Option<bool>,
    next_continuation_token: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    key: String,
    #[serde(default)]
    size: u64,
}

/// One page of a list.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Page {
    /// The name and size of each object.
    pub(super) objects: Vec<(String, u64)>,
    /// The token of the next page.
    pub(super) next: Option<String>,
}

pub(super) fn page(body: &[u8]) -> Result<Page, BucketError> {
    let Some(Document::Listing(listing)) = document(body) else {
        return Err(BucketError::InvalidResponse("list of objects"));
    };
    let token = Some(listing.next_continuation_token).filter(|token| !token.is_empty());
    let next = match listing.is_truncated {
        Some(true) => Some(token.ok_or(BucketError::InvalidResponse("token for the next page"))?),
        Some(false) => None,
        None => token,
    };
    Ok(Page {
        objects: listing.contents.into_iter().map(|object| (object.key, object.size)).collect(),
        next,
    })
}

pub(super) fn upload_id(body: &[u8]) -> Result<String, BucketError> {
    let Some(Document::Created { upload_id }) = document(body) else {
        return Err(BucketError::InvalidResponse("upload ID"));
    };
    Ok(upload_id)
}

/// Returns whether an upload is complete. S3 can report an error with status 200.
pub(super) fn is_completion(body: &[u8]) -> bool {
    matches!(document(body), Some(Document::Completed {}))
}

/// The error of the parser is left out, because it could quote the request. S3 sends white space
/// while it completes an upload.
fn document(body: &[u8]) -> Option<Document> {
    quick_xml::de::from_str(String::from_utf8_lossy(body).trim_start()).ok()
}

#[cfg(test)]
mod tests {
    use meridian_fuzz_support::Campaign;

    use super::*;

    fn listing(namespace: &str, end: &str) -> Vec<u8> {
        format!(
            "<?xml version='1.0' encoding='UTF-8'?>\n<ListBucketResult {namespace}><Prefix/>\
             <Contents><Key> a+b&amp;%20</Key><Generation>1</Generation></Contents><Name>n</Name>\n\
             <Contents><Owner><ID/></Owner><Key>c</Key></Contents>{end}</ListBucketResult>"
        )
        .into()
    }

    #[test]
    fn a_listing_can_have_any_namespace() {
        for namespace in [
            "xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"",
            "xmlns='http://doc.s3.amazonaws.com/2006-03-01'",
            "",
        ] {
            let expected =
                Page { objects: vec![(" a+b&%20".into(), 0), ("c".into(), 0)], next: None };
            assert_eq!(page(&listing(namespace, "")).unwrap(), expected);
        }
    }

    #[test]
    fn a_truncated_listing_needs_a_token() {
        for (is_truncated, token, expected) in [
            (true, "t", Some(Some("t"))),
            (true, "", None),
            (false, "t", Some(None)),
            (false, "", Some(None)),
        ] {
            let end = format!(
                "<IsTruncated>{is_truncated}</IsTruncated>\
                 <NextContinuationToken>{token}</NextContinuationToken>"
            );
            let page = page(&listing("", &end)).ok();
            assert_eq!(page.as_ref().map(|page| page.next.as_deref()), expected, "{end}");
        }
    }

    #[test]
    fn other_documents_are_neither_an_empty_list_nor_a_success() {
        for body in ["", "<html></html>", "<Error><Code>A</Code></Error>", "<ListBucketResult>"] {
            let bytes = body.as_bytes();
            assert!(page(bytes).is_err() && upload_id(bytes).is_err(), "{body}");
            assert!(!is_completion(bytes), "{body}");
        }
    }

    #[test]
    fn a_completion_can_follow_white_space() {
        let result = "CompleteMultipartUploadResult";
        let body = format!(" \n<?xml version='1.0'?>\n  <{result}><ETag>1</ETag></{result}>");
        assert!(is_completion(body.as_bytes()));
    }

    #[test]
    fn hostile_documents_cause_no_panic() {
        let words = ["<![CDATA[", "<!DOCTYPE a>", "&#0;", "<Contents>", "</Key>", "xsi:nil='true'"];
        let inputs = [listing("", "<IsTruncated>true</IsTruncated>")];
        Campaign::new("listings").inputs(inputs).words(&words).run(|input| drop(page(input)));
    }
}
