//! The wire protocols of AWS, except the JSON of KMS, whose shapes are in `model`.
//!
//! [`sigv4`] signs requests and checks signatures. [`query`] has the forms and the XML of the query
//! protocol, with the actions of IAM and STS. [`documents`] decodes and encodes the requests of the
//! monitoring services, which speak JSON, CBOR or the query protocol.
//!
//! Not here: who owns an access key (see `identity`), and what an operation does.

pub mod documents;
pub mod query;
pub mod sigv4;
