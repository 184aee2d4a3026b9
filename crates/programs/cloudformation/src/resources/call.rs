//! Descriptions of the requests that create, change and delete resources.

use meridian_model::Region;
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    Kms,
    Iam,
    Sns,
    Events,
    CloudWatch,
    Logs,
    Sts,
    CloudFormation,
}

/// One request. It has no `Debug`, because its parameters can be secret.
#[derive(Clone, PartialEq)]
pub(crate) struct Call {
    pub(crate) service: Service,
    pub(crate) operation: String,
    pub(crate) parameters: Value,
    /// `None` for the stack's Region.
    pub(crate) region: Option<Region>,
    /// Makes `CreateKey` create at most one key, however often it is sent.
    pub(crate) creation_token: Option<String>,
    /// Error codes, or endings of error messages, that mean there is nothing to do or to find.
    pub(crate) tolerated: &'static [&'static str],
}

impl Service {
    /// Returns a request with the `parameters` that aren't `null`.
    pub(crate) fn call(self, operation: impl Into<String>, mut parameters: Value) -> Call {
        if let Some(fields) = parameters.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        let operation = operation.into();
        Call {
            service: self,
            operation,
            parameters,
            region: None,
            creation_token: None,
            tolerated: &[],
        }
    }
}

impl Call {
    pub(super) fn tolerating(self, tolerated: &'static [&'static str]) -> Self {
        Self { tolerated, ..self }
    }

    /// Turns a read into the search for a resource. `pick` finds it in the response.
    pub(super) fn picking(
        self,
        pick: impl Fn(&Value) -> Option<Value> + Send + Sync + 'static,
    ) -> Lookup {
        Lookup { call: self, pick: Box::new(pick) }
    }

    /// Like [`Self::picking`], for a resource at a fixed JSON pointer.
    pub(super) fn picking_at(self, pointer: &'static str) -> Lookup {
        self.picking(move |response| response.pointer(pointer).cloned())
    }
}

type Reader<T> = Box<dyn Fn(&Value) -> T + Send + Sync>;

/// The search for a resource by its name.
pub(crate) struct Lookup {
    pub(crate) call: Call,
    pub(crate) pick: Reader<Option<Value>>,
}

/// A part of an update or a deletion. Each step is safe to repeat.
pub(crate) enum Step {
    Send(Call),
    /// Sends a read, and then the requests that follow from its response.
    ForEach(Call, Reader<Vec<Call>>),
    /// Repeats a read until its response passes the test.
    Await(Call, fn(&Value) -> bool),
}

pub(super) fn steps(calls: impl IntoIterator<Item = Call>) -> Vec<Step> {
    calls.into_iter().map(Step::Send).collect()
}

/// Returns the items of a list, or none for any other value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
