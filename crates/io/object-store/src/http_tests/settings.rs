//! Tests with settings that would have no effect.

use super::*;

#[test]
fn settings_that_would_be_ignored_are_refused() {
    let refusal = |options: &[&str], variables: &[(&str, &str)]| {
        let options: Vec<String> = options.iter().map(|option| (*option).to_owned()).collect();
        let variables = variables.iter();
        let variables = variables.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let connector = connector(&Script::default());
        let store = ObjectStore::connect("s3://logs/strom", &options, variables, connector);
        store.err().map(|error| error.to_string()).unwrap_or_default()
    };
    let key = "aws_sse_kms_key_id=1234";
    assert!(refusal(&[key], &[]).contains("without aws_server_side_encryption=aws:kms"));
    assert_eq!(refusal(&[key, "aws_server_side_encryption=aws:kms"], &[]), "");
    assert_eq!(refusal(&[key], &[("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms")]), "");
    assert!(refusal(&[], &[("AWS_SSE_CUSTOMER_KEY_BASE64", "YQ==")]).contains("sse-c"));

    let style = "aws_virtual_hosted_style_request=true";
    assert_eq!(refusal(&[style], &[]), "");
    for (endpoint, works) in [
        ("https://s3.test", false),
        ("https://logs-store.test", false),
        ("https://s3.logs.test", false),
        ("https://logs.s3.test:9000", true),
        ("https://s3.test/logs", true),
        ("https://mine-1.s3-accesspoint.test", true),
    ] {
        let option = format!("aws_endpoint={endpoint}");
        assert_eq!(refusal(&[option.as_str()], &[]), "");
        for found in [
            refusal(&[style, option.as_str()], &[]),
            refusal(&[style], &[("AWS_ENDPOINT_URL", endpoint)]),
        ] {
            assert_eq!(found.is_empty(), works, "{endpoint}: {found}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_ignored_variable_is_named() {
    let variables = [
        ("AWS_PROFILE", "production"),
        ("AWS_METADATA_ENDPOINT", "http://credentials.test"),
    ];
    let store = open("s3://logs", &variables, &Script::default()).unwrap();
    let found = store.get("a", 7).await.unwrap_err().to_string();
    assert!(
        found.contains("ignores AWS_PROFILE: use AWS_ACCESS_KEY_ID"),
        "{found}"
    );
}
