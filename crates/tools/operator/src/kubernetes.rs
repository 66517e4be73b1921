//! A client of the Kubernetes API for a pod that manages objects in one namespace.
//!
//! `kube` builds the requests and has the types. They are sent with the HTTP client that Strom already has, because
//! kube's own client would add a second HTTP stack, and enable logging features of `tracing` for all services.
//!
//! Every change names the version of the object that it is based on. If the object has changed since then, the request
//! fails with [`KubernetesError::Conflict`].

mod client;
mod error;
mod events;
mod json;
mod objects;
mod secrets;
mod workloads;

pub(crate) use k8s_openapi::ByteString;
pub(crate) use k8s_openapi::api::core::v1::Secret;
pub(crate) use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

pub(crate) use self::client::KubernetesClient;
pub(crate) use self::error::KubernetesError;
pub(crate) use self::events::NewEvent;
pub(crate) use self::objects::{CustomKind, Listing, Object};
pub(crate) use self::workloads::CoreKind;
