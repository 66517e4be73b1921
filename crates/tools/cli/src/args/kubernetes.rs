//! The options with which a command in a pod reaches Kubernetes.

use std::path::PathBuf;

use clap::Args;
use strom_operator::ApiServer;

#[derive(Args, Clone, Debug)]
pub(crate) struct KubernetesArgs {
    /// Host of the API server
    #[arg(
        long,
        value_name = "HOST",
        env = "KUBERNETES_SERVICE_HOST",
        hide_env_values = true
    )]
    kubernetes_host: String,
    /// Port of the API server
    #[arg(
        long,
        value_name = "PORT",
        env = "KUBERNETES_SERVICE_PORT",
        hide_env_values = true,
        default_value_t = 443
    )]
    kubernetes_port: u16,
    /// Directory with the files token, ca.crt and namespace
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    service_account: PathBuf,
}

impl KubernetesArgs {
    pub(crate) fn api_server(self) -> ApiServer {
        ApiServer {
            host: self.kubernetes_host,
            port: self.kubernetes_port,
            service_account: self.service_account,
        }
    }
}

/// Accepts the values of labels, which include all names of namespaces.
pub(crate) fn kubernetes_name(text: &str) -> Result<String, &'static str> {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    let is_valid = text.len() <= 63
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || "-_.".contains(c));
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected up to 63 letters and digits, with -, _ or . between them")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_that_kubernetes_accepts() {
        assert!(kubernetes_name("my-cluster.1").is_ok());
        for bad in ["", "-a", "a/b", "a b", &"a".repeat(64)] {
            assert!(kubernetes_name(bad).is_err(), "{bad}");
        }
    }
}
