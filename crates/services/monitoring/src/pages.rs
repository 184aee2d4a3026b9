//! Page tokens. One holds a position, so it works on every node, and a hash of account, operation
//! and parameters, so it works only for the query that it came from.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meridian_model::{AccountId, ErrorCode, ServiceError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::Result;
use crate::input::Input;
use crate::text::digest;

/// The longest token that the APIs allow.
const TOKEN_LENGTH_MAX: usize = 2048;

/// Parameters that may differ between the pages of one query.
const OF_ONE_PAGE: [&str; 8] = [
    "NextToken",
    "PaginationToken",
    "MaxResults",
    "MaxRecords",
    "MaxDatapoints",
    "Limit",
    "ResourcesPerPage",
    "TagsPerPage",
];

/// The tokens of one query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pages([u8; 16]);

impl Pages {
    pub(crate) fn of(account: AccountId, operation: &str, parameters: &Map<String, Value>) -> Self {
        let query = parameters.iter().filter(|(name, _)| !OF_ONE_PAGE.contains(&name.as_str()));
        let query = serde_json::to_string(&query.collect::<BTreeMap<_, _>>()).unwrap_or_default();
        Self(digest(&[&account.to_string(), operation, &query]))
    }

    pub(crate) fn token(self, position: &impl Serialize) -> String {
        self.token_of_bytes(
            &postcard::to_stdvec(position).expect("postcard can encode every position"),
        )
    }

    pub(crate) fn token_of_bytes(self, position: &[u8]) -> String {
        URL_SAFE_NO_PAD.encode([&self.0, position].concat())
    }

    /// Takes the token in the parameter `name`, and returns its position.
    pub(crate) fn position<T: DeserializeOwned>(
        self,
        input: &mut Input,
        name: &str,
    ) -> Result<Option<T>> {
        let refusal = || {
            let message = format!("The {name} is not valid, or belongs to another query.");
            ServiceError::new(ErrorCode::InvalidMarker, message)
        };
        let token = input.text(name, 0..=TOKEN_LENGTH_MAX).map_err(|_| refusal())?;
        let Some(token) = token.filter(|token| !token.is_empty()) else { return Ok(None) };
        let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|_| refusal())?;
        let position = bytes.strip_prefix(&self.0).and_then(|it| postcard::from_bytes(it).ok());
        position.map(Some).ok_or_else(refusal)
    }

    /// Returns the first `limit` items, and a token with the position of the next one.
    pub(crate) fn cut<T, P: Serialize>(
        self,
        mut items: impl Iterator<Item = T>,
        limit: u32,
        position: impl Fn(&T) -> P,
    ) -> (Vec<T>, Option<String>) {
        let page = items.by_ref().take(limit as usize).collect();
        (page, items.next().map(|next| self.token(&position(&next))))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pages(account: &str, parameters: &Value) -> Pages {
        Pages::of(account.parse().unwrap(), "List", parameters.as_object().unwrap())
    }

    fn read(pages: Pages, token: &str) -> Result<Option<u64>> {
        let members = json!({"NextToken": token}).as_object().unwrap().clone();
        pages.position(&mut Input::new(members), "NextToken")
    }

    #[test]
    fn a_token_is_bound_to_account_and_query_but_not_to_the_page_size() {
        let token = pages("111122223333", &json!({"Prefix": "a", "Limit": 1})).token(&7_u64);
        assert_eq!(read(pages("111122223333", &json!({"Prefix": "a"})), &token), Ok(Some(7)));
        for other in [
            pages("444455556666", &json!({"Prefix": "a"})),
            pages("111122223333", &json!({"Prefix": "b"})),
        ] {
            assert_eq!(read(other, &token).unwrap_err().code, ErrorCode::InvalidMarker);
        }
    }
}
