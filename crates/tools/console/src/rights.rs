//! The operations that a user may perform on a resource. Kafka returns them as a bit set.

use strom_security::acl::Operation;

/// Names of the operations in alphabetical order, or `None` if the response did not include them.
pub(crate) fn rights(bits: i32) -> Option<Vec<String>> {
    if bits == i32::MIN {
        return None;
    }
    let has = |operation: &&Operation| bits & (1 << operation.code()) != 0;
    let names = Operation::VALUES.iter().filter(has);
    let mut names: Vec<String> = names.map(|one| one.name().to_ascii_lowercase()).collect();
    names.sort();
    Some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_decoded_to_operations() {
        assert_eq!(rights(i32::MIN), None);
        let bits = (1 << Operation::Write.code()) | (1 << Operation::AlterConfigs.code());
        assert_eq!(rights(bits).unwrap(), ["alter_configs", "write"]);
        assert_eq!(rights(0).unwrap(), [""; 0]);
    }
}
