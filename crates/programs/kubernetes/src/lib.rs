//! Meridian with Kubernetes. `plugin` encrypts the data of an API server with a KMS key, and
//! `secrets` keeps the files of a deployment in Secrets.

pub mod plugin;
pub mod secrets;
