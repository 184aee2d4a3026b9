//! The Regions under test, as concurrent tasks see them.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_client::{CallError, Endpoint};
use meridian_model::{Region, Request, Response};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::client::KmsClient;

/// Further calls to a Region wait for a connection, and that wait counts towards their lag.
const CONNECTIONS_MAX: usize = 1_024;

/// The KMS API of one Region.
pub(crate) trait Kms: Send + Sync {
    fn call(&self, request: Request) -> BoxFuture<'_, Result<Response, CallError>>;
}

/// A Region with the primary keys, and those that get replicas.
pub(crate) struct Regions {
    pub(crate) primary: Arc<dyn Kms>,
    pub(crate) from: Region,
    pub(crate) to: Vec<Destination>,
}

/// A Region that gets replicas.
pub(crate) struct Destination {
    pub(crate) region: Region,
    pub(crate) kms: Arc<dyn Kms>,
    /// `None` if the network is unknown.
    pub(crate) distance: Option<Distance>,
}

/// The least time that a message takes between the primary Region and another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Distance {
    pub(crate) there: Duration,
    pub(crate) back: Duration,
    /// False if this is only the user's word, which must not influence the measurement.
    pub(crate) is_simulated: bool,
}

impl Distance {
    pub(crate) const fn simulated(delay: Duration) -> Self {
        Self { there: delay, back: delay, is_simulated: true }
    }
}

/// Kept-alive connections to one Region. It opens another one whenever all are busy.
pub(crate) struct Connections {
    endpoint: Endpoint,
    credentials: ClientCredentials,
    region: Region,
    idle: Mutex<Vec<KmsClient>>,
    permits: Semaphore,
}

impl Connections {
    pub(crate) fn to(
        region: &Region,
        endpoint: Endpoint,
        credentials: &ClientCredentials,
    ) -> Arc<dyn Kms> {
        Arc::new(Self {
            endpoint,
            credentials: credentials.clone(),
            region: region.clone(),
            idle: Mutex::default(),
            permits: Semaphore::new(CONNECTIONS_MAX),
        })
    }

    fn connect(&self) -> KmsClient {
        KmsClient::new(self.endpoint.clone(), self.credentials.clone(), self.region.clone())
    }
}

impl Kms for Connections {
    fn call(&self, request: Request) -> BoxFuture<'_, Result<Response, CallError>> {
        async move {
            let _permit = self.permits.acquire().await.expect("the semaphore is never closed");
            let idle = self.idle.lock().pop();
            let mut client = idle.unwrap_or_else(|| self.connect());
            let result = client.call(request).await;
            self.idle.lock().push(client);
            result
        }
        .boxed()
    }
}
