//! Configures the client of each provider from its usual environment variables.

use super::{
    http::Connector,
    variables::{
        Environment,
        Form::{self, Endpoint, File, Host, Name, Text, Token, TokenFile, UrlPath},
        check_untrimmed, first_of, read,
    },
};
use object_store::{
    ClientOptions, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey},
    azure::{MicrosoftAzure, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder},
};
use std::{str::FromStr, time::Duration};

/// Its key in `object_store`, its form, and its variables in the order of their priority.
type Setting = (&'static str, Form, &'static [&'static str]);

const S3_ENDPOINT: &[&str] = &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

const S3: &[Setting] = &[
    ("access_key_id", Token, &["AWS_ACCESS_KEY_ID"]),
    ("secret_access_key", Text, &["AWS_SECRET_ACCESS_KEY"]),
    ("session_token", Token, &["AWS_SESSION_TOKEN"]),
    ("region", Name, &["AWS_REGION", "AWS_DEFAULT_REGION"]),
    ("endpoint", Endpoint, S3_ENDPOINT),
    ("virtual_hosted_style_request", Name, &["AWS_VIRTUAL_HOSTED_STYLE_REQUEST"]),
    ("aws_server_side_encryption", Token, &["AWS_SERVER_SIDE_ENCRYPTION"]),
    ("aws_sse_kms_key_id", Token, &["AWS_SSE_KMS_KEY_ID"]),
    // The identities of EKS, ECS and EC2.
    ("role_session_name", Token, &["AWS_ROLE_SESSION_NAME"]),
    ("endpoint_url_sts", Endpoint, &["AWS_ENDPOINT_URL_STS"]),
    (
        "aws_container_credentials_relative_uri",
        UrlPath,
        &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    ),
    ("aws_container_credentials_full_uri", Endpoint, &["AWS_CONTAINER_CREDENTIALS_FULL_URI"]),
    (
        "aws_container_authorization_token_file",
        TokenFile,
        &["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
    ),
    ("metadata_endpoint", Endpoint, &["AWS_EC2_METADATA_SERVICE_ENDPOINT"]),
];

const AZURE_ACCOUNT: &[&str] = &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"];
const AZURE_ENDPOINT: &[&str] = &["AZURE_STORAGE_ENDPOINT", "AZURE_STORAGE_SERVICE_ENDPOINT"];

const AZURE: &[Setting] = &[
    ("account_key", Token, &["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]),
    ("sas_token", Token, &["AZURE_STORAGE_SAS_TOKEN"]),
    ("endpoint", Endpoint, AZURE_ENDPOINT),
    // Service principals, and the identities of AKS, App Service and virtual machines.
    ("client_id", Token, &["AZURE_CLIENT_ID"]),
    ("client_secret", Text, &["AZURE_CLIENT_SECRET"]),
    ("tenant_id", Name, &["AZURE_TENANT_ID"]),
    ("authority_host", Endpoint, &["AZURE_AUTHORITY_HOST"]),
    ("federated_token_file", File, &["AZURE_FEDERATED_TOKEN_FILE"]),
    ("identity_endpoint", Endpoint, &["IDENTITY_ENDPOINT"]),
];

const GOOGLE_KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";

/// S3 closes a connection that has been idle for about 20 s, and a request that races with that fails.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn s3(bucket: &str, environment: Environment<'_>) -> Result<AmazonS3, String> {
    check_untrimmed(environment, "AWS_WEB_IDENTITY_TOKEN_FILE", File)?;
    check_untrimmed(environment, "AWS_ROLE_ARN", Token)?;

    let builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_client_options(options(first_of(environment, S3_ENDPOINT, Endpoint)?))
        .with_retry(no_retries())
        .with_http_connector(Connector);
    let builder = configure(builder, AmazonS3Builder::with_config, S3, environment)?;

    let is_set = |key| builder.get_config_value(&key).is_some();
    if is_set(AmazonS3ConfigKey::AccessKeyId) != is_set(AmazonS3ConfigKey::SecretAccessKey) {
        return Err("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither".into());
    }

    builder.build().map_err(|_| {
        invalid(
            "AWS_VIRTUAL_HOSTED_STYLE_REQUEST is true or false, that AWS_SERVER_SIDE_ENCRYPTION is AES256, aws:kms or \
             aws:kms:dsse",
        )
    })
}

/// Also returns the name of the storage account.
pub(super) fn azure(
    container: &str,
    environment: Environment<'_>,
) -> Result<(MicrosoftAzure, String), String> {
    check_untrimmed(environment, "IDENTITY_HEADER", Token)?;
    let account = first_of(environment, AZURE_ACCOUNT, Name)?
        .ok_or("set AZURE_STORAGE_ACCOUNT to the name of the storage account")?;

    let builder = MicrosoftAzureBuilder::new()
        .with_account(&account)
        .with_container_name(container)
        .with_client_options(options(first_of(environment, AZURE_ENDPOINT, Endpoint)?))
        .with_retry(no_retries())
        .with_http_connector(Connector);
    let builder = configure(builder, MicrosoftAzureBuilder::with_config, AZURE, environment)?;

    let client = builder.build().map_err(|_| {
        invalid("AZURE_STORAGE_KEY is in Base64, that AZURE_STORAGE_SAS_TOKEN is a URL's query")
    })?;
    Ok((client, account))
}

pub(super) fn google(
    bucket: &str,
    environment: Environment<'_>,
) -> Result<GoogleCloudStorage, String> {
    for name in ["GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"] {
        check_untrimmed(environment, name, Host)?;
    }

    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_client_options(options(None))
        .with_retry(no_retries())
        .with_http_connector(Connector);

    if let Some(key) = first_of(environment, &[GOOGLE_KEY], Text)? {
        builder = with_google_key(builder, key).map_err(|fault| format!("{GOOGLE_KEY} {fault}"))?;
    } else if let Some(path) = first_of(environment, &[GOOGLE_KEY_FILE], Text)? {
        builder = with_google_file(builder, path)
            .map_err(|fault| format!("{GOOGLE_KEY_FILE} {fault}"))?;
    }

    builder.build().map_err(|_| {
        invalid(&format!(
            "{GOOGLE_KEY_FILE} or {GOOGLE_KEY} has the whole JSON key of a service account (the type \
             `external_account` is not supported)"
        ))
    })
}

fn with_google_file(
    builder: GoogleCloudStorageBuilder,
    path: String,
) -> Result<GoogleCloudStorageBuilder, String> {
    let key = read(&path)?;

    // `gcloud auth application-default login` writes this type.
    if json(&key)?["type"] == "authorized_user" {
        return Ok(builder.with_application_credentials(path));
    }
    with_google_key(builder, key)
}

/// `object_store` takes another endpoint only from a field of the key.
fn with_google_key(
    builder: GoogleCloudStorageBuilder,
    key: String,
) -> Result<GoogleCloudStorageBuilder, String> {
    let endpoint = json(&key)?["gcs_base_url"].as_str().map(str::to_owned);
    if let Some(endpoint) = &endpoint {
        Endpoint.check(endpoint).map_err(|fault| format!("has a `gcs_base_url` that {fault}"))?;
    }

    Ok(builder.with_client_options(options(endpoint)).with_service_account_key(key))
}

fn json(key: &str) -> Result<serde_json::Value, String> {
    serde_json::from_str(key).map_err(|error| {
        format!("has a key that is not valid JSON, in line {}. Copy the whole key", error.line())
    })
}

fn configure<Builder, Key: FromStr>(
    mut builder: Builder,
    with_config: fn(Builder, Key, String) -> Builder,
    settings: &[Setting],
    environment: Environment<'_>,
) -> Result<Builder, String> {
    for (key, form, names) in settings {
        let Ok(key) = key.parse() else { panic!("object_store has no setting {key}") };
        if let Some(value) = first_of(environment, names, *form)? {
            builder = with_config(builder, key, value);
        }
    }
    Ok(builder)
}

/// The caller sets a timeout that grows with the size of the object.
fn options(endpoint: Option<String>) -> ClientOptions {
    ClientOptions::new()
        .with_allow_http(endpoint.is_some_and(|url| url.starts_with("http://")))
        .with_timeout_disabled()
        .with_pool_idle_timeout(IDLE_TIMEOUT)
}

/// The caller repeats requests, and counts and reports each failure.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// Lists what a builder may have refused, because its own error may quote a credential.
fn invalid(conditions: &str) -> String {
    format!(
        "a setting is invalid. Check that {conditions}, and that any SSL_CERT_FILE has certificates in PEM"
    )
}
