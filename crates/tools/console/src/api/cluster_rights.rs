//! Rights to use a configured schema registry and Kafka Connect. The console calls them with its own credentials, so the rights
//! that a user has in the Kafka cluster decide what the user sees and changes.

use crate::app::App;
use crate::error::{ApiError, ErrorKind};
use crate::overview::Overview;
use crate::user::User;

/// Whether `rights` contain an operation, such as `alter`. Clusters before Kafka 2.3 return no rights. Then nobody has
/// them if users log in, because no one else checks them.
pub(super) fn grants(rights: Option<&Vec<String>>, operation: &str, needs_login: bool) -> bool {
    match rights {
        Some(rights) => rights.iter().any(|right| right == operation),
        None => !needs_login,
    }
}

/// Whether the user may perform an operation on the cluster.
pub(super) fn may(app: &App, overview: &Overview, operation: &str) -> bool {
    grants(overview.rights.as_ref(), operation, app.needs_login())
}

/// Refuses the request unless the user may perform `operation` on the cluster.
pub(super) async fn require(app: &App, user: &User, operation: &str) -> Result<(), ApiError> {
    let overview = user.session.overview(app.clock.wall().0, false).await?;
    match may(app, &overview, operation) {
        true => Ok(()),
        false => Err(ApiError::new(
            ErrorKind::Forbidden,
            format!("this needs the operation {operation} on the cluster"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_rights_are_only_granted_without_a_login() {
        let describe = vec!["describe".to_owned()];
        for needs_login in [false, true] {
            assert!(grants(Some(&describe), "describe", needs_login));
            assert!(!grants(Some(&describe), "alter", needs_login));
            assert_eq!(grants(None, "alter", needs_login), !needs_login);
        }
    }
}
