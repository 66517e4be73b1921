//! Stores generated values in a Secret, for a Helm chart that is rendered without access to the cluster.

use std::collections::BTreeMap;

use crate::kubernetes::{ByteString, KubernetesError, Secret};
use crate::{ApiServer, Error};

/// What happens to the keys that the Secret already has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExistingKeys {
    Keep,
    Replace,
}

/// Adds `values` to a Secret in the namespace of the service account, in one change. Afterwards, `values` equal those of
/// the Secret. Fails if the Secret does not exist, or if another client changes it at the same time.
pub async fn fill_secret(
    api_server: &ApiServer,
    name: &str,
    values: &mut BTreeMap<String, Vec<u8>>,
    existing: ExistingKeys,
) -> Result<(), Error> {
    let kubernetes = api_server.client(None).map_err(Error)?;
    let found = kubernetes.secret(name).await.map_err(Error)?;
    let before = found.ok_or(Error(KubernetesError::NotFound))?;
    let after = filled(before.clone(), values, existing);
    if after != before {
        kubernetes.write_secret(&after).await.map_err(Error)?;
    }
    Ok(())
}

fn filled(mut secret: Secret, values: &mut BTreeMap<String, Vec<u8>>, existing: ExistingKeys) -> Secret {
    let data = secret.data.get_or_insert_default();
    for (key, value) in values {
        match data.get(key) {
            Some(ByteString(stored)) if existing == ExistingKeys::Keep => value.clone_from(stored),
            _ => drop(data.insert(key.clone(), ByteString(value.clone()))),
        }
    }
    secret
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, u8)]) -> BTreeMap<String, Vec<u8>> {
        let pairs = pairs.iter().map(|(key, value)| ((*key).to_owned(), vec![*value]));
        pairs.collect()
    }

    fn secret(pairs: &[(&str, u8)]) -> Secret {
        let data = values(pairs)
            .into_iter()
            .map(|(key, value)| (key, ByteString(value)));
        Secret {
            data: Some(data.collect()),
            ..Secret::default()
        }
    }

    #[test]
    fn stored_values_are_kept_and_returned() {
        let mut new = values(&[("admin", 2), ("alice", 2)]);
        let after = filled(secret(&[("admin", 1), ("bob", 1)]), &mut new, ExistingKeys::Keep);
        assert_eq!(after, secret(&[("admin", 1), ("alice", 2), ("bob", 1)]));
        assert_eq!(new, values(&[("admin", 1), ("alice", 2)]));
    }

    #[test]
    fn stored_values_are_replaced_on_request() {
        let mut new = values(&[("tls.crt", 2)]);
        let after = filled(
            secret(&[("tls.crt", 1), ("other", 1)]),
            &mut new,
            ExistingKeys::Replace,
        );
        assert_eq!(after, secret(&[("tls.crt", 2), ("other", 1)]));
    }
}
