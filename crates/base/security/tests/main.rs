//! The integration tests of logins and ACLs. They share one binary, because each binary takes time to build.

mod authorizer;
mod scram;
mod tokens;
