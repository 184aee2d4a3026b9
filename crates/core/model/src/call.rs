//! One request or response of any operation.
//!
//! Always true: a decoded [`Request`] satisfies every constraint of the API model.

use crate::operation::operations;
#[allow(clippy::wildcard_imports)] // all 112 shapes
use crate::shapes::*;
use crate::{Operation, ServiceError, wire};

/// A request of the KMS API. Its type determines the operation and the type of the response.
pub trait KmsRequest: Into<Request> + Send {
    /// The response to a successful request.
    type Response;

    /// Returns the content of `response`; `None` if it belongs to another operation.
    fn select(response: Response) -> Option<Self::Response>;
}

/// For callers that choose the operation at run time.
impl KmsRequest for Request {
    type Response = Response;

    fn select(response: Response) -> Option<Response> {
        Some(response)
    }
}

macro_rules! declare {
    ($($name:ident($request:ident, $response:ident): $effect:ident, $answer:ident,)+) => {
        /// The request of any operation.
        #[derive(Debug, PartialEq)]
        #[allow(missing_docs)] // one variant per operation
        pub enum Request { $($name($request)),+ }

        impl Request {
            /// Decodes the body of a request of `operation`.
            ///
            /// Unknown members are ignored, `null` counts as absent, and an empty body counts as
            /// `{}`.
            ///
            /// # Errors
            /// `SerializationException` if the body is not a JSON object, contains a value of a
            /// wrong JSON type, invalid base64 or a duplicate member, or is nested too deeply.
            /// `ValidationException` if constraints of the API model are violated; the message
            /// lists the violations. Neither message contains a secret.
            pub fn decode(operation: Operation, body: &[u8]) -> Result<Self, ServiceError> {
                match operation { $(Operation::$name => wire::decode(body).map(Self::$name)),+ }
            }

            /// The requested operation.
            #[must_use]
            pub const fn operation(&self) -> Operation {
                match self { $(Self::$name(_) => Operation::$name),+ }
            }

            /// The JSON body of the request.
            #[must_use]
            pub fn to_json(&self) -> Vec<u8> {
                match self { $(Self::$name(request) => wire::encode(request)),+ }
            }
        }

        /// The response of any operation.
        #[derive(Debug, PartialEq)]
        #[allow(missing_docs)] // one variant per operation
        #[allow(clippy::large_enum_variant)] // exists for one call and is moved once
        pub enum Response { $($name($response)),+ }

        impl Response {
            /// Decodes the body of a successful response of `operation`: for clients, and for nodes
            /// that forwarded the request to the leader.
            ///
            /// # Errors
            /// The same as for [`Request::decode`].
            pub fn decode(operation: Operation, body: &[u8]) -> Result<Self, ServiceError> {
                match operation { $(Operation::$name => wire::decode(body).map(Self::$name)),+ }
            }

            /// The operation of the response.
            #[must_use]
            pub const fn operation(&self) -> Operation {
                match self { $(Self::$name(_) => Operation::$name),+ }
            }

            /// The JSON body of the response; empty for an operation without output.
            #[must_use]
            pub fn to_json(&self) -> Vec<u8> {
                if !self.operation().has_output() {
                    return Vec::new();
                }
                match self { $(Self::$name(response) => wire::encode(response)),+ }
            }
        }

        $(
            impl From<$request> for Request {
                fn from(request: $request) -> Self {
                    Self::$name(request)
                }
            }

            impl KmsRequest for $request {
                type Response = $response;

                fn select(response: Response) -> Option<$response> {
                    if let Response::$name(response) = response { Some(response) } else { None }
                }
            }

            impl From<$response> for Response {
                fn from(response: $response) -> Self {
                    Self::$name(response)
                }
            }
        )+
    };
}

operations!(declare);
