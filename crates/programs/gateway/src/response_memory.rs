//! Limits the large responses that each caller can leave unread in the gateway.

use meridian_server::answer::Answer;
use meridian_server::unread::{self, OWNER_HEADER};
use meridian_system::workload::{Lane, Overload, Workload};

/// Nodes name no caller for cryptographic operations or style sheets, which stay below this size.
const UNNAMED_BYTES_MAX: usize = 64 << 10;

/// Counts `answer` against the caller that the node has named, or else against the `client`
/// address.
pub(crate) async fn hold(
    workload: &Workload,
    client: &[u8],
    mut answer: Answer,
) -> Result<Answer, Overload> {
    let length = unread::length(&answer);
    let owner = answer.headers_mut().remove(OWNER_HEADER);
    if owner.is_none() && length <= UNNAMED_BYTES_MAX {
        return Ok(answer);
    }
    let claim = owner
        .and_then(|owner| workload.claim_of_owner(owner.to_str().ok()?, Lane::Requests))
        .unwrap_or_else(|| workload.region_claim(Lane::Requests, &String::from_utf8_lossy(client)));
    claim.require_room()?;
    unread::keep_until_sent(&mut answer, claim.hold(length)).await;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use meridian_server::unread::SMALL_BYTES_MAX;

    use super::*;

    #[tokio::test]
    async fn unread_responses_hold_back_only_their_principal_and_then_its_account() {
        const LARGE: usize = 70 << 20;
        let gateway = Workload::default();
        let relay = async |account: &str, principal, length| {
            let claim = Workload::default().claim(account.parse().unwrap(), Lane::Pages, principal);
            let mut answer = Answer::new(vec![0; length].into());
            unread::name_owner(&mut answer, &claim);
            hold(&gateway, b"192.0.2.1 https", answer).await
        };
        let mut unread = Vec::new();
        for principal in ["reader", "auditor"] {
            unread.push(relay("111122223333", principal, LARGE).await.unwrap());
            assert!(relay("111122223333", principal, SMALL_BYTES_MAX + 1).await.is_err());
            assert!(relay("111122223333", principal, SMALL_BYTES_MAX).await.is_ok());
        }
        assert!(relay("111122223333", "root", LARGE).await.is_err());
        assert!(relay("444455556666", "reader", LARGE).await.is_ok());
        unread.pop();
        assert!(relay("111122223333", "root", LARGE).await.is_ok());
    }
}
