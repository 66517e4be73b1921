//! The name by which other machines reach this one: the canonical form of the host name, like in Java.

use rustix::system::uname;

const HOSTS: &str = "/etc/hosts";

/// Returns a name that works in a container's network. In a pod of a StatefulSet, it is the name in the headless
/// service.
pub fn machine_name() -> String {
    let system = uname();
    let host = system.nodename().to_string_lossy();
    let hosts = std::fs::read_to_string(HOSTS).unwrap_or_default();
    canonical(&hosts, &host).to_owned()
}

/// Returns the first name in the line of the hosts file that contains the host name.
fn canonical<'a>(hosts: &'a str, host: &'a str) -> &'a str {
    let lines = hosts
        .lines()
        .map(|line| line.split('#').next().unwrap_or_default());
    let mut names = lines.map(|line| line.split_whitespace().skip(1));
    let of_host = names.find(|names| names.clone().any(|name| name.eq_ignore_ascii_case(host)));
    // With `localhost`, clients on other machines would connect to themselves.
    let first = of_host.and_then(|mut names| names.next());
    first
        .filter(|name| !name.starts_with("localhost"))
        .unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_name_in_the_line_of_the_hosts_file_is_used() {
        let pod = "127.0.0.1 localhost\n# a pod\n10.0.0.7\tkafka-0.kafka.data.svc.cluster.local\tkafka-0\n";
        assert_eq!(canonical(pod, "kafka-0"), "kafka-0.kafka.data.svc.cluster.local");
        assert_eq!(canonical("172.18.0.2 3f2a9c\n", "3f2a9c"), "3f2a9c");
        assert_eq!(canonical("127.0.0.1 localhost laptop\n", "laptop"), "laptop");
        assert_eq!(canonical("", "laptop"), "laptop");
        assert!(!machine_name().is_empty());
    }
}
