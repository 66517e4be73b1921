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
