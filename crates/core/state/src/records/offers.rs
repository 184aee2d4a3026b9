//! Offers of new replicas: requests that travel with their key material, before the receiver has
//! authorized the caller.

use meridian_model::{KeyId, Partition};
use serde::{Deserialize, Serialize};

use crate::records::key_sets::{Intent, ReplicaRequest, SetMessage, Ticket};
use crate::records::messages::Message;
use crate::records::ownership::Rank;

/// What a Region's decisions about callers depend on, besides its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecisionBasis {
    /// Its partition.
    pub partition: Partition,
    /// The rank of its identities.
    pub identities: Rank,
}

impl Message {
    /// Returns the ticket, if this message offers a replica.
    #[must_use]
    pub fn ticket(&self) -> Option<Ticket> {
        let Some(Intent::Offer(_, ticket)) = self.intent() else { return None };
        Some(*ticket)
    }

    /// Returns the key of the replica that this message asks its receiver to create.
    #[must_use]
    pub fn new_replica(&self) -> Option<KeyId> {
        match self {
            Self::CreateReplica(replica) | Self::CreateImportedReplica { replica, .. } => {
                Some(replica.membership.key_id)
            }
            Self::KeySet(message) if matches!(self.intent(), Some(Intent::Create(_))) => {
                message.key_id()
            }
            _ => None,
        }
    }

    /// Returns the properties of the replica of `key_id` that this message asks for or offers.
    #[must_use]
    pub fn request_for(&self, key_id: KeyId) -> Option<&ReplicaRequest> {
        let Some(Intent::Create(request) | Intent::Offer(request, _)) = self.intent() else {
            return None;
        };
        matches!(self, Self::KeySet(message) if message.key_id() == Some(key_id)).then_some(request)
    }

    /// Turns an offer into the request to create its replica.
    pub fn accept_offer(&mut self) {
        if let Some(intent) = self.intent_mut()
            && let Intent::Offer(request, _) = intent
        {
            *intent = Intent::Create(request.clone());
        }
    }

    /// Turns a request for a replica into a question. The receiver answers that it has no key, and
    /// that ends the reservation.
    pub fn decline_offer(&mut self) {
        if let Some(intent @ (Intent::Offer(..) | Intent::Create(_))) = self.intent_mut() {
            *intent = Intent::Inquire;
        }
    }

    fn intent(&self) -> Option<&Intent> {
        let Self::KeySet(message) = self else { return None };
        let SetMessage::Report(report) = &**message else { return None };
        Some(&report.intent)
    }

    fn intent_mut(&mut self) -> Option<&mut Intent> {
        let Self::KeySet(message) = self else { return None };
        let SetMessage::Report(report) = &mut **message else { return None };
        Some(&mut report.intent)
    }
}
