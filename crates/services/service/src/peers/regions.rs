//! Functions of the service for the links to other Regions: opening and sealing key material, and
//! handling requests.

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_crypto::{KeyMaterial, MaterialBinding, SealedMaterial, SealedSecret, SecretBytes};
use meridian_model::{NodeName, Region, ServiceError};
use meridian_replication::{AskHandler, CannotAnswer, MaterialResealer, ResealError};
use meridian_state::RegionState;
use meridian_state::records::identity_messages::SecretReference;

use crate::node::read_deadline;
use crate::scheduler::last_copies;
use crate::services::Services;

impl MaterialResealer for Services {
    fn open(
        &self,
        state: &RegionState,
        binding: &MaterialBinding,
    ) -> Result<SecretBytes, ResealError> {
        let ring = self.node.ring().map_err(|_| ResealError::Sealed)?;
        let row =
            state.material(binding.key_id, binding.material_id).ok_or(ResealError::Missing)?;
        let material = ring.open_material(state, binding, &row.sealed).map_err(refused)?;
        Ok(material.encode())
    }

    fn can_seal(&self, state: &RegionState) -> bool {
        self.node.ring().is_err() || state.newest_domain_key().is_some()
    }

    fn seal(
        &self,
        state: &RegionState,
        binding: &MaterialBinding,
        material: &SecretBytes,
    ) -> Result<SealedMaterial, ResealError> {
        let ring = self.node.ring().map_err(|_| ResealError::Sealed)?;
        // The leader will add the first domain key soon.
        state.newest_domain_key().ok_or(ResealError::Sealed)?;
        let material =
            KeyMaterial::decode(material).map_err(|error| ResealError::Refused(Box::new(error)))?;
        ring.seal_material(state, binding, &material).map_err(refused)
    }

    fn open_secret(
        &self,
        state: &RegionState,
        reference: &SecretReference,
    ) -> Result<SecretBytes, ResealError> {
        let ring = self.node.ring().map_err(|_| ResealError::Sealed)?;
        let sealed = state.identities().sealed_secret(reference).ok_or(ResealError::Missing)?;
        ring.open_secret(state, &reference.secret_binding(), sealed).map_err(refused)
    }

    fn seal_secret(
        &self,
        state: &RegionState,
        reference: &SecretReference,
        secret: &SecretBytes,
    ) -> Result<SealedSecret, ResealError> {
        let ring = self.node.ring().map_err(|_| ResealError::Sealed)?;
        // The leader will add the first domain key soon.
        state.newest_domain_key().ok_or(ResealError::Sealed)?;
        ring.seal_secret(state, &reference.secret_binding(), secret).map_err(refused)
    }
}

fn refused(error: ServiceError) -> ResealError {
    ResealError::Refused(Box::new(error))
}

impl AskHandler for Services {
    fn accepts_offer(&self, from: &Region, request: &[u8], unapplied: usize) -> bool {
        // The client's access may have been revoked while this Region was away.
        !self.node.is_catching_up()
            && self.node.require_not_superseded().is_ok()
            && self.kms.accepts_offer(from, request, unapplied)
    }

    fn answer_node<'a>(
        &'a self,
        from: &'a NodeName,
        question: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CannotAnswer>> {
        Box::pin(async move {
            match self.monitoring.answer_as_witness(from, &question).await {
                Some(answer) => Ok(answer),
                None => self.answer(&from.region, question).await,
            }
        })
    }

    fn answer<'a>(
        &'a self,
        from: &'a Region,
        question: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CannotAnswer>> {
        Box::pin(async move {
            // The response is only a preliminary check. The state machine checks everything again
            // when it applies the message.
            self.node.group().read_barrier(read_deadline()).await.map_err(|_| CannotAnswer)?;
            if let Some(answer) = self.admin.answer_for_operator(from, &question).await {
                return Ok(answer);
            }
            self.node.require_not_superseded().map_err(|_| CannotAnswer)?;
            if let Some(answer) = self.authenticator.usage.answer(&question) {
                return Ok(answer);
            }
            if let Some(answer) = last_copies::answer(&self.node.state(), &question) {
                return Ok(answer);
            }
            let failover = self.node.failover().map_err(|_| CannotAnswer)?;
            if let Some(answer) = failover.answer(from, &question).await {
                return Ok(answer);
            }
            // The remaining requests are those of clients, whose access may have been revoked.
            if self.node.is_catching_up() {
                return Err(CannotAnswer);
            }
            if let Some(answer) = self.console.answer_read(from, &question).await {
                return Ok(answer);
            }
            Ok(self.kms.handle_region_request(from, &question).await)
        })
    }
}
