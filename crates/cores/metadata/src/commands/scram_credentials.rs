//! AlterUserScramCredentials (KIP-554), with the checks of Kafka's `ScramControlManager`.

use std::collections::BTreeMap;

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_security::scram::{ITERATIONS, ScramMechanism};
use strom_types::ErrorCode;

use super::{CommandError, Reply, broken, refuse, require_security};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{Image, coded};

pub(super) fn alter(
    builder: &mut MetadataBatchBuilder,
    request: &v1::AlterUserScramCredentialsRequest,
) -> Result<Reply, CommandError> {
    require_security(&builder.image)?;
    let base = builder.image.clone();
    let deletions = request.deletions.iter().map(|deletion| {
        let record = Record::RemoveScramCredential(deletion.clone());
        (&deletion.user, check_deletion(&base, deletion).map(|()| record))
    });
    let upsertions = request.upsertions.iter().map(|credential| {
        let record = Record::ScramCredential(credential.clone());
        (&credential.user, check_upsertion(credential).map(|()| record))
    });
    let mut by_user: BTreeMap<&String, Result<Record, CommandError>> = BTreeMap::new();
    for (user, checked) in deletions.chain(upsertions) {
        let twice = || {
            refuse(
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            )
        };
        by_user
            .entry(user)
            .and_modify(|known| *known = Err(twice()))
            .or_insert(checked);
    }
    let mut results = Vec::with_capacity(by_user.len());
    for (user, checked) in by_user {
        let error = match checked {
            Ok(record) => {
                builder.push(record).map_err(|error| broken(&error))?;
                None
            }
            Err(error) => Some(error),
        };
        let user = user.clone();
        results.push(v1::AlterUserScramCredentialsResult { user, error });
    }
    Ok(Reply::AlterUserScramCredentials(
        v1::AlterUserScramCredentialsReply {
            results,
            ..Default::default()
        },
    ))
}

fn check_deletion(image: &Image, deletion: &v1::RemoveScramCredentialRecord) -> Result<(), CommandError> {
    let mechanism = check_name(&deletion.user, deletion.mechanism)?;
    match image.scram_credential(mechanism, &deletion.user) {
        Some(_) => Ok(()),
        None => Err(refuse(
            ErrorCode::ResourceNotFound,
            "Attempt to delete a user credential that does not exist",
        )),
    }
}

fn check_upsertion(credential: &v1::ScramCredentialRecord) -> Result<(), CommandError> {
    let mechanism = check_name(&credential.user, credential.mechanism)?;
    let unacceptable = |reason: &str| Err(refuse(ErrorCode::UnacceptableCredential, reason));
    match u32::try_from(credential.iterations) {
        Ok(iterations) if iterations > *ITERATIONS.end() => return unacceptable("Too many iterations"),
        Ok(iterations) if ITERATIONS.contains(&iterations) => {}
        _ => return unacceptable("Too few iterations"),
    }
    let key_bytes = match mechanism {
        ScramMechanism::Sha256 => 32,
        ScramMechanism::Sha512 => 64,
    };
    if [&credential.stored_key, &credential.server_key]
        .iter()
        .any(|key| key.len() != key_bytes)
    {
        return unacceptable("The keys are not of this mechanism");
    }
    Ok(())
}

fn check_name(user: &str, mechanism: i32) -> Result<ScramMechanism, CommandError> {
    if user.is_empty() {
        return Err(refuse(
            ErrorCode::UnacceptableCredential,
            "Username must not be empty",
        ));
    }
    coded(mechanism, ScramMechanism::from_code)
        .ok_or_else(|| refuse(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism"))
}
