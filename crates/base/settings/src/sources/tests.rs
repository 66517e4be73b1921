//! Loading the configuration: precedence, dialects of environment variables, mistakes, and the sources of values.

use std::path::PathBuf;

use crate::{LoadError, Settings, Sources, load};

fn pairs(list: &[(&str, &str)]) -> Vec<(String, String)> {
    list.iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

fn from_env(list: &[(&str, &str)]) -> Result<Settings, LoadError> {
    load(&Sources {
        env: pairs(list),
        ..Sources::default()
    })
}

fn mistakes(result: Result<Settings, LoadError>) -> Vec<String> {
    match result {
        Err(LoadError::Mistakes(list)) => list.iter().map(ToString::to_string).collect(),
        other => panic!("{other:?}"),
    }
}

struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        Files(tempfile::tempdir().expect("a directory"))
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(name);
        std::fs::write(&path, text).expect("written");
        path
    }
}

#[test]
fn each_source_overrides_the_ones_below() {
    let files = Files::new();
    let mut sources = Sources::default();
    let partitions = |sources: &Sources| {
        let settings = load(sources).unwrap();
        (
            settings.int("num.partitions"),
            settings.setting("num.partitions").map(|setting| setting.place),
        )
    };
    assert_eq!(partitions(&sources), (1, None));
    sources.presets = pairs(&[("num.partitions", "2")]);
    assert_eq!(partitions(&sources), (2, Some("the role".to_owned())));
    let toml = files.write("strom.toml", "[num]\npartitions = 3\n");
    sources.toml = vec![toml.clone()];
    assert_eq!(partitions(&sources), (3, Some(toml.display().to_string())));
    let properties = files.write("server.properties", "# a comment\nnum.partitions = 4 \n");
    sources.properties = vec![properties.clone()];
    assert_eq!(partitions(&sources), (4, Some(properties.display().to_string())));
    for (count, name) in [
        (5, "KAFKA_NUM_PARTITIONS"),
        (6, "KAFKA_CFG_NUM_PARTITIONS"),
        (7, "STROM_NUM_PARTITIONS"),
    ] {
        // Inserted at the front, so that the dialect and not the position decides.
        sources.env.insert(0, (name.to_owned(), count.to_string()));
        assert_eq!(
            partitions(&sources),
            (count, Some(format!("environment variable {name}")))
        );
    }
    sources.flags = pairs(&[("num.partitions", "8")]);
    assert_eq!(partitions(&sources), (8, Some("the command line".to_owned())));
    assert_eq!(load(&sources).unwrap().static_layer().len(), 1);
}

#[test]
fn toml_supports_tables_dotted_keys_lists_and_numbers() {
    let files = Files::new();
    let text = "\"max.connections\" = 10\n\"max.connections.per.ip\" = 2\nlog.dirs = [\"/a\", \"/b\"]\n\
                [auto.create.topics]\nenable = false\n[strom.otlp.sample]\nratio = 0.5\n[strom.log]\nlevel = \"debug\"\n";
    let settings = load(&Sources {
        toml: vec![files.write("a.toml", text)],
        ..Sources::default()
    })
    .unwrap();
    assert_eq!(
        (
            settings.size("max.connections"),
            settings.size("max.connections.per.ip")
        ),
        (10, 2)
    );
    assert_eq!(settings.log_dirs(), [PathBuf::from("/a"), PathBuf::from("/b")]);
    assert!(!settings.bool("auto.create.topics.enable"));
    assert!((settings.double("strom.otlp.sample.ratio") - 0.5).abs() < 1e-9);
    assert_eq!(settings.text("strom.log.level").as_deref(), Some("debug"));
}

#[test]
fn the_apache_dialect() {
    let settings = from_env(&[
        ("KAFKA_NODE_ID", "4"),
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ("KAFKA_HOME", "/opt/kafka"),
        ("KAFKA_LISTENER_NAME_INTERNAL_SSL_KEYSTORE_LOCATION", "/k"),
        ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
        ("PATH", "/bin"),
    ])
    .unwrap();
    assert_eq!(settings.node_id(), Some(4));
    assert_eq!(settings.list("process.roles"), ["broker", "controller"]);
    assert_eq!(
        settings.text("strom.cluster.id").as_deref(),
        Some("4L6g3nShT-eMCtK--X86sw")
    );
    assert!(
        settings
            .static_layer()
            .contains_key("listener.name.internal.ssl.keystore.location")
    );
    assert_eq!(settings.static_layer().len(), 4);
    assert_eq!(
        settings.unknown().count(),
        0,
        "KAFKA_HEAP_OPTS is for the start scripts"
    );
}

#[test]
fn the_bitnami_dialect_as_in_the_users_compose_file() {
    let settings = from_env(&[
        ("KAFKA_CFG_NODE_ID", "0"),
        ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
        ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "0@kafka:9093"),
        (
            "KAFKA_CFG_LISTENERS",
            "PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094",
        ),
        (
            "KAFKA_CFG_ADVERTISED_LISTENERS",
            "PLAINTEXT://kafka:9092,EXTERNAL://localhost:9094",
        ),
        (
            "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
            "CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        ),
        ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CFG_INTER_BROKER_LISTENER_NAME", "PLAINTEXT"),
        ("KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE", "true"),
        ("KAFKA_KRAFT_CLUSTER_ID", "abcdefghijklmnopqrstuv"),
        ("ALLOW_PLAINTEXT_LISTENER", "yes"),
        ("KAFKA_CFG_BROKER_RACK", ""),
    ])
    .unwrap();
    assert_eq!(settings.node_id(), Some(0));
    assert_eq!(settings.list("controller.quorum.voters"), ["0@kafka:9093"]);
    assert_eq!(
        settings.text("strom.cluster.id").as_deref(),
        Some("abcdefghijklmnopqrstuv")
    );
    assert_eq!(settings.text("broker.rack"), None);
    assert_eq!(
        settings
            .without_effect()
            .iter()
            .map(|(name, _)| *name)
            .collect::<Vec<_>>(),
        ["inter.broker.listener.name"]
    );
}

#[test]
fn the_strom_dialect() {
    let settings = from_env(&[
        ("STROM_ADMIN_LISTENER", "0.0.0.0:9644"),
        ("STROM__LOG__LEVEL", "debug"),
        ("STROM_STROM_LOG_FORMAT", "json"),
        ("STROM_BROKER_SESSION_TIMEOUT_MS", "7000"),
        ("STROM_LOG_SEGMENT_BYTES", "2097152"),
    ])
    .unwrap();
    assert_eq!(
        settings.text("strom.admin.listener").as_deref(),
        Some("0.0.0.0:9644")
    );
    assert_eq!(settings.text("strom.log.level").as_deref(), Some("debug"));
    assert_eq!(settings.text("strom.log.format").as_deref(), Some("json"));
    assert_eq!(settings.int("strom.broker.session.timeout.ms"), 7000);
    assert_eq!(settings.int("log.segment.bytes"), 2_097_152);
}

#[test]
fn all_mistakes_are_reported_together_with_their_sources() {
    let files = Files::new();
    let sources = Sources {
        toml: vec![files.write("t", "num.partition = 3\n")],
        properties: vec![files.write("p", "log.segment.bytes=5\nstrom.log.levle=info\n")],
        env: pairs(&[
            ("STROM_ADMIN_LISTNER", "x"),
            ("STROM_BOOTSTRAP", "x"),
            ("STROM_XYZZY", "x"),
            ("KAFKA_NUM_PARTITIONS", "many"),
            ("KAFKA_CFG_SSL_KEY_PASSWORD_FILE", "/nonexistent"),
        ]),
        ignored_env: vec!["STROM_BOOTSTRAP".to_owned()],
        ..Sources::default()
    };
    let found_problems = mistakes(load(&sources));
    let has = |parts: &[&str]| {
        let found = found_problems
            .iter()
            .any(|line| parts.iter().all(|part| line.contains(part)));
        assert!(found, "{parts:?} in {found_problems:#?}");
    };
    has(&[
        "environment variable STROM_ADMIN_LISTNER",
        "did you mean strom.admin.listener?",
    ]);
    has(&["environment variable STROM_XYZZY", "names no configuration key"]);
    has(&[
        "KAFKA_NUM_PARTITIONS",
        "Invalid value many for configuration num.partitions: Not a number of type INT",
    ]);
    has(&[
        "/t",
        "Unknown broker config name: num.partition; did you mean num.partitions?",
    ]);
    has(&["/p", "strom.log.levle; did you mean strom.log.level?"]);
    has(&["/p", "log.segment.bytes: Value must be at least 1048576"]);
    has(&["KAFKA_CFG_SSL_KEY_PASSWORD_FILE", "/nonexistent"]);
    assert_eq!(found_problems.len(), 7, "{found_problems:#?}");
}

#[test]
fn contradicting_values_are_a_mistake() {
    let alone = [("KAFKA_GROUP_CONSUMER_SESSION_TIMEOUT_MS", "30000")];
    assert_eq!(
        mistakes(from_env(&alone)),
        [
            "group.consumer.session.timeout.ms must be greater than or equal to \
             group.consumer.min.session.timeout.ms \
             (from environment variable KAFKA_GROUP_CONSUMER_SESSION_TIMEOUT_MS)"
        ]
    );
    let together = [alone[0], ("KAFKA_GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS", "10000")];
    assert!(from_env(&together).is_ok());
    let protocols = [("KAFKA_GROUP_COORDINATOR_REBALANCE_PROTOCOLS", "consumer")];
    assert!(mistakes(from_env(&protocols))[0].contains("Disabling the 'classic' protocol"));
    let assignors = [("KAFKA_GROUP_CONSUMER_ASSIGNORS", "range,com.example.Own")];
    assert!(mistakes(from_env(&assignors))[0].contains("unknown assignor com.example.Own"));
}

#[test]
fn settings_that_had_no_effect_in_the_first_release_do_not_stop_a_node() {
    let settings = from_env(&[
        ("KAFKA_GROUP_SHARE_ASSIGNORS", "com.example.Own"),
        ("KAFKA_GROUP_SHARE_HEARTBEAT_INTERVAL_MS", "60000"),
    ]);
    let settings = settings.unwrap();
    assert_eq!(settings.int("group.share.heartbeat.interval.ms"), 15_000);
    let corrected = settings.corrected();
    assert_eq!(corrected.len(), 1, "{corrected:?}");
    assert_eq!(corrected[0].configured, 60_000);
    let without_effect = settings.without_effect();
    assert_eq!(without_effect.len(), 1, "{without_effect:?}");
    assert_eq!(without_effect[0].0, "group.share.assignors");
}

#[test]
fn unknown_keys_in_kafkas_files_and_variables_are_reported_and_ignored() {
    let files = Files::new();
    let text = "num.partition=3\nretention.ms=1\nconfluent.telemetry.enabled=true\nbootstrap.servers=a:1\n";
    let settings = load(&Sources {
        properties: vec![files.write("server.properties", text)],
        env: pairs(&[("KAFKA_CFG_NUM_PARTITONS", "3"), ("KAFKA_CREATE_TOPICS", "a:1:1")]),
        ..Sources::default()
    });
    let settings = settings.unwrap();
    assert!(settings.static_layer().is_empty());
    let found_problems: Vec<&str> = settings.unknown().collect();
    for parts in [
        ["num.partition;", "did you mean num.partitions?"],
        ["retention.ms;", "did you mean log.retention.ms?"],
        ["confluent.telemetry.enabled", "server.properties"],
        ["bootstrap.servers", "server.properties"],
        ["did you mean num.partitions?", "KAFKA_CFG_NUM_PARTITONS"],
        ["names no configuration key", "KAFKA_CREATE_TOPICS"],
    ] {
        let found = found_problems
            .iter()
            .any(|line| parts.iter().all(|part| line.contains(part)));
        assert!(found, "{parts:?} in {found_problems:#?}");
    }
    assert_eq!(found_problems.len(), 6, "{found_problems:#?}");
}

#[test]
fn broker_id_sets_the_node_id() {
    let id = |list: &[(&str, &str)]| from_env(list).unwrap().node_id();
    assert_eq!(id(&[("KAFKA_BROKER_ID", "3")]), Some(3));
    // The newer name takes precedence, also from a source of lower precedence.
    for list in [
        [("KAFKA_NODE_ID", "1"), ("KAFKA_CFG_BROKER_ID", "3")],
        [("KAFKA_BROKER_ID", "3"), ("KAFKA_CFG_NODE_ID", "1")],
    ] {
        assert_eq!(id(&list), Some(1), "{list:?}");
    }
    assert_eq!(
        id(&[("KAFKA_BROKER_ID", "-1")]),
        None,
        "Kafka would generate an id"
    );
}

#[test]
fn old_host_and_port_keys_become_listeners() {
    let listeners = |list: &[(&str, &str)]| {
        let settings = from_env(list).unwrap();
        assert!(
            settings.without_effect().is_empty(),
            "{:?}",
            settings.without_effect()
        );
        let text = |name| settings.list(name).join(",");
        (text("listeners"), text("advertised.listeners"))
    };
    let both = |bound: &str, advertised: &str| (bound.to_owned(), advertised.to_owned());
    assert_eq!(
        listeners(&[("KAFKA_ADVERTISED_HOST_NAME", "10.0.0.5"), ("KAFKA_PORT", "9095")]),
        both("PLAINTEXT://:9095", "PLAINTEXT://10.0.0.5:9095")
    );
    assert_eq!(
        listeners(&[("KAFKA_HOST_NAME", "::1")]),
        both("PLAINTEXT://[::1]:9092", "")
    );
    let whole = from_env(&[("KAFKA_PORT", "9095"), ("KAFKA_LISTENERS", "PLAINTEXT://:9092")]).unwrap();
    assert_eq!(whole.list("listeners"), ["PLAINTEXT://:9092"]);
}

#[test]
fn host_and_port_variables_do_not_change_a_role_with_its_own_address() {
    let files = Files::new();
    let listeners = |properties: &str, env: &[(&str, &str)]| {
        let settings = load(&Sources {
            presets: pairs(&[("listeners", "PLAINTEXT://127.0.0.1:9092")]),
            properties: vec![files.write("server.properties", properties)],
            env: pairs(env),
            ..Sources::default()
        });
        let settings = settings.unwrap();
        let text = |name| settings.list(name).join(",");
        (
            text("listeners"),
            text("advertised.listeners"),
            settings.without_effect().len(),
        )
    };
    let is = |bound: &str, advertised: &str, idle| (bound.to_owned(), advertised.to_owned(), idle);
    let stray = [
        ("KAFKA_PORT", "9095"),
        ("KAFKA_HOST_NAME", "0.0.0.0"),
        ("KAFKA_CFG_ADVERTISED_HOST_NAME", "kafka"),
        ("STROM_ADVERTISED_PORT", "9096"),
    ];
    assert_eq!(listeners("", &stray), is("PLAINTEXT://127.0.0.1:9092", "", 4));
    assert_eq!(
        listeners("", &[("KAFKA_LISTENERS", "PLAINTEXT://:9095")]),
        is("PLAINTEXT://:9095", "", 0)
    );
    // Missing parts come from the role's own address.
    assert_eq!(
        listeners("port=9097\n", &stray[..1]),
        is("PLAINTEXT://127.0.0.1:9097", "", 1)
    );
    assert_eq!(
        listeners("host.name=::1\nadvertised.port=9098\n", &[]),
        is("PLAINTEXT://[::1]:9092", "PLAINTEXT://[::1]:9098", 0)
    );
    assert_eq!(
        listeners("listeners=PLAINTEXT://:9092\nadvertised.port=9098\n", &[]),
        is("PLAINTEXT://:9092", "PLAINTEXT://:9098", 0)
    );
}

#[test]
fn errors_name_the_missing_or_invalid_file() {
    let files = Files::new();
    let missing = load(&Sources {
        toml: vec![PathBuf::from("/no/such.toml")],
        ..Sources::default()
    });
    assert!(
        missing
            .unwrap_err()
            .to_string()
            .starts_with("cannot read /no/such.toml")
    );
    let broken = load(&Sources {
        toml: vec![files.write("b.toml", "a = = 1")],
        ..Sources::default()
    });
    assert!(broken.unwrap_err().to_string().contains("b.toml"));
}

#[test]
fn keys_without_effect_are_accepted_and_listed() {
    let settings = load(&Sources {
        flags: pairs(&[
            ("num.io.threads", "8"),
            ("remote.log.metadata.custom.metadata.max.bytes", "24"),
            ("zookeeper.connect", "zk:2181"),
            ("rsm.config.bucket", "b"),
            ("num.partitions", "3"),
        ]),
        ..Sources::default()
    })
    .unwrap();
    let names: Vec<&str> = settings.without_effect().iter().map(|(name, _)| *name).collect();
    assert_eq!(
        names,
        [
            "num.io.threads",
            "remote.log.metadata.custom.metadata.max.bytes",
            "rsm.config.bucket",
            "zookeeper.connect"
        ]
    );
}

#[test]
fn secrets_can_come_from_files_and_are_hidden() {
    let files = Files::new();
    let path = files.write("secret", "hunter2\n");
    let settings = from_env(&[("KAFKA_SSL_KEY_PASSWORD_FILE", path.to_str().unwrap())]).unwrap();
    assert_eq!(settings.text("ssl.key.password").as_deref(), Some("hunter2"));
    let summary = settings.summary().join("\n");
    assert!(
        summary.contains("ssl.key.password = [hidden]") && !summary.contains("hunter2"),
        "{summary}"
    );
}

/// Like with Docker's secrets.
#[test]
fn users_of_the_images_can_come_from_files() {
    let files = Files::new();
    let path = files.write("passwords", "one,two\n");
    let path = path.to_str().unwrap();
    let settings = from_env(&[
        ("KAFKA_CLIENT_USERS", "alice,bob"),
        ("KAFKA_CLIENT_PASSWORDS_FILE", path),
    ]);
    let jaas = settings.unwrap().text("sasl.jaas.config").unwrap();
    assert!(
        jaas.ends_with(r#""user_alice"="one" "user_bob"="two";"#),
        "{jaas}"
    );
    let missing = from_env(&[
        ("KAFKA_CLIENT_USERS", "alice"),
        ("KAFKA_CLIENT_PASSWORDS_FILE", "/nonexistent"),
    ]);
    let mistakes = mistakes(missing);
    assert!(
        mistakes[0].contains("cannot read the file /nonexistent"),
        "{mistakes:?}"
    );
}

/// Like in the images of Apache and Confluent, whose scripts use these variables only for such listeners.
#[test]
fn keystores_of_the_images_come_from_a_fixed_folder() {
    let set = |listeners| {
        from_env(&[
            ("KAFKA_ADVERTISED_LISTENERS", listeners),
            ("KAFKA_SSL_KEYSTORE_FILENAME", "kafka.jks"),
            ("KAFKA_SSL_KEY_CREDENTIALS", "missing"),
        ])
    };
    let mistakes = mistakes(set("SSL://kafka:9093"));
    assert_eq!(mistakes.len(), 1, "{mistakes:?}");
    assert!(mistakes[0].contains("/etc/kafka/secrets/missing"), "{mistakes:?}");
    let settings = set("PLAINTEXT://kafka:9092").unwrap();
    assert_eq!(settings.text("ssl.keystore.location"), None);
    let settings = from_env(&[
        ("KAFKA_ADVERTISED_LISTENERS", "SSL://kafka:9093"),
        ("KAFKA_SSL_KEYSTORE_FILENAME", "kafka.jks"),
    ]);
    let location = settings.unwrap().text("ssl.keystore.location");
    assert_eq!(location.as_deref(), Some("/etc/kafka/secrets/kafka.jks"));
}

#[test]
fn negative_and_missing_numbers_mean_no_limit() {
    let settings = load(&Sources {
        flags: pairs(&[("queued.max.request.bytes", "-1")]),
        ..Sources::default()
    })
    .unwrap();
    assert_eq!(settings.size("queued.max.request.bytes"), usize::MAX);
    assert_eq!(settings.millis("log.retention.ms"), None);
    assert_eq!(
        settings
            .millis("connections.max.idle.ms")
            .map(|time| time.as_secs()),
        Some(600)
    );
    assert_eq!(
        (settings.node_id(), settings.log_dirs()),
        (None, vec![PathBuf::from("/tmp/kafka-logs")])
    );
}

#[test]
fn config_providers_read_environment_variables_and_files() {
    let files = Files::new();
    let rack = files.write("rack", "b\n");
    let folder = rack.parent().expect("a folder").display().to_string();
    files.write("secrets.properties", "partitions=7\n");
    let class = "org.apache.kafka.common.config.provider";
    let server = files.write(
        "server.properties",
        &format!(
            "config.providers=env, file,dir\n\
             config.providers.env.class={class}.EnvVarConfigProvider\n\
             config.providers.file.class={class}.FileConfigProvider\n\
             config.providers.dir.class={class}.DirectoryConfigProvider\n\
             log.dir=/data/${{env:HOST}}/${{other:x}}\n\
             num.partitions=${{file:{folder}/secrets.properties:partitions}}\n\
             broker.rack=${{dir:{folder}:rack}}\n"
        ),
    );
    let mut sources = Sources {
        properties: vec![server],
        env: pairs(&[("HOST", "kafka-0")]),
        ..Sources::default()
    };
    let settings = load(&sources).unwrap();
    assert_eq!(settings.log_dirs(), [PathBuf::from("/data/kafka-0/${other:x}")]);
    assert_eq!(settings.int("num.partitions"), 7);
    assert_eq!(settings.text("broker.rack").as_deref(), Some("b"));
    sources.env.clear();
    let mistakes = mistakes(load(&sources));
    assert_eq!(mistakes.len(), 1, "{mistakes:?}");
    assert!(
        mistakes[0].starts_with("log.dir: there is no environment variable HOST"),
        "{mistakes:?}"
    );
}
