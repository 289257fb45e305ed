//! Chooses the endpoint and the credentials for a bucket.
//!
//! Each builder of `object_store` falls back to a metadata service if its credentials are absent or incomplete.
//! [`Credentials`] can only hold a complete set, so only [`Credentials::Instance`] reaches that fallback.

use std::path::Path;

use super::variables::{GOOGLE_KEY, Variables};
use crate::Error;
use crate::location::{BucketAddress, Provider, is_endpoint, is_name};
use crate::reload::read_text;

/// The variables with which EKS and ECS describe a workload's identity.
const S3_INSTANCE_VARIABLES: &[&str] = &[
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_ENDPOINT_URL_STS",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];
/// The variables with which Azure describes a workload identity or managed identity.
const AZURE_INSTANCE_VARIABLES: &[&str] = &[
    "AZURE_CLIENT_ID",
    "AZURE_TENANT_ID",
    "AZURE_FEDERATED_TOKEN_FILE",
    "AZURE_AUTHORITY_HOST",
    "IDENTITY_ENDPOINT",
];

/// The inputs of a client that can change while it is in use.
#[derive(PartialEq)]
pub(super) struct Settings {
    pub endpoint: Option<String>,
    /// The S3 region or the Azure storage account.
    pub scope: Option<String>,
    pub credentials: Credentials,
}

/// Variable names, which are also configuration keys of `object_store`, with their values.
type Pairs = Vec<(&'static str, String)>;

#[derive(PartialEq)]
pub(super) enum Credentials {
    /// A complete set of secrets.
    Explicit(Pairs),
    /// The identity of the machine or pod, with the variables that describe it.
    Instance(Pairs),
}

impl Settings {
    /// Combines the URL's parameters with `variables`. The parameters take precedence.
    pub fn resolve(address: &BucketAddress, variables: &Variables, allow_instance: bool) -> Result<Settings, Error> {
        let (explicit, instance_variables, endpoint, scope) = match address.provider {
            Provider::S3 => (
                s3_keys(variables)?,
                S3_INSTANCE_VARIABLES,
                variables.get(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
                (address.parameter("region")).or(variables.get(&["AWS_REGION", "AWS_DEFAULT_REGION"])),
            ),
            Provider::Google => (google_key(variables)?, &[][..], None, None),
            Provider::Azure => (
                azure_secrets(variables)?,
                AZURE_INSTANCE_VARIABLES,
                connection_field(variables, "BlobEndpoint"),
                Some(azure_account(address, variables)?),
            ),
        };
        let credentials = match explicit {
            Some(pairs) => Credentials::Explicit(pairs),
            None if allow_instance => Credentials::Instance(present(variables, instance_variables)),
            None => return Err(missing(address.provider, variables, None)),
        };
        let mut endpoint = address.parameter("endpoint").or(endpoint).map(str::to_owned);
        if let (Provider::Azure, None, Some(account)) = (address.provider, &endpoint, scope) {
            endpoint = connection_field(variables, "EndpointSuffix").map(|end| format!("https://{account}.blob.{end}"));
        }
        let settings = Settings {
            endpoint,
            scope: scope.map(str::to_owned),
            credentials,
        };
        settings.validate(&variables.origin)?;
        Ok(settings)
    }

    /// Rejects values that cannot appear in a URL or an HTTP header. `object_store` panics on some of them.
    fn validate(&self, origin: &str) -> Result<(), Error> {
        let (Credentials::Explicit(pairs) | Credentials::Instance(pairs)) = &self.credentials;
        let is_unusable = |value: &str| value.chars().any(|c| !c.is_ascii() || c.is_ascii_control());
        let unusable = pairs
            .iter()
            .find(|(name, value)| *name != GOOGLE_KEY && is_unusable(value));
        let problem = if let Some((name, _)) = unusable {
            format!("{name} in {origin} must contain only printable ASCII characters")
        } else if !self.endpoint.as_deref().is_none_or(is_endpoint) {
            format!("the endpoint in {origin} must be a URL such as https://HOST:PORT")
        } else if !self.scope.as_deref().is_none_or(is_name) {
            format!("the region or account in {origin} must contain only letters, digits, '.', '-' and '_'")
        } else {
            return Ok(());
        };
        Err(Error::InvalidSetting(problem))
    }
}

fn s3_keys(variables: &Variables) -> Result<Option<Pairs>, Error> {
    let required = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    if variables.get(&required).is_none() {
        return Ok(None);
    }
    let mut pairs = complete(Provider::S3, variables, &required)?;
    pairs.extend(present(variables, &["AWS_SESSION_TOKEN"]));
    Ok(Some(pairs))
}

fn google_key(variables: &Variables) -> Result<Option<Pairs>, Error> {
    let path = variables.get(&["GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT"]);
    let key = match (variables.get(&[GOOGLE_KEY]), path) {
        (Some(key), _) => key.to_owned(),
        // Otherwise a key that is put in the wrong variable would be reported as a missing file.
        (None, Some(key)) if key.starts_with('{') => key.to_owned(),
        (None, Some(path)) => read_text(Path::new(path))?,
        (None, None) => return Ok(None),
    };
    Ok(Some(vec![(GOOGLE_KEY, key)]))
}

fn azure_secrets(variables: &Variables) -> Result<Option<Pairs>, Error> {
    let key = variables.get(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]);
    if let Some(key) = key.or(connection_field(variables, "AccountKey")) {
        return Ok(Some(vec![("AZURE_STORAGE_ACCOUNT_KEY", key.to_owned())]));
    }
    let token = variables.get(&["AZURE_STORAGE_SAS_TOKEN"]);
    if let Some(token) = token.or(connection_field(variables, "SharedAccessSignature")) {
        return Ok(Some(vec![("AZURE_STORAGE_SAS_TOKEN", token.to_owned())]));
    }
    if variables.get(&["AZURE_CLIENT_SECRET"]).is_none() {
        return Ok(None);
    }
    let required = ["AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_TENANT_ID"];
    let mut pairs = complete(Provider::Azure, variables, &required)?;
    pairs.extend(present(variables, &["AZURE_AUTHORITY_HOST"]));
    Ok(Some(pairs))
}

fn azure_account<'a>(address: &'a BucketAddress, variables: &'a Variables) -> Result<&'a str, Error> {
    let variable = variables.get(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]);
    let account = address.parameter("account").or(variable);
    account.or(connection_field(variables, "AccountName")).ok_or_else(|| {
        let problem = "az:// requires a storage account. Add ?account=NAME to the URL, or set AZURE_STORAGE_ACCOUNT";
        Error::InvalidSetting(problem.to_owned())
    })
}

/// Returns a field of an Azure connection string, which has the form `NAME=VALUE;NAME=VALUE`.
fn connection_field<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    let fields = variables.get(&["AZURE_STORAGE_CONNECTION_STRING"])?.split(';');
    fields
        .filter_map(|field| field.split_once('='))
        .find(|(found, value)| found.trim().eq_ignore_ascii_case(name) && !value.is_empty())
        .map(|(_, value)| value)
}

fn present(variables: &Variables, names: &[&'static str]) -> Pairs {
    let pair = |name: &&'static str| Some((*name, variables.get(&[name])?.to_owned()));
    names.iter().filter_map(pair).collect()
}

/// Returns all of `names`. An incomplete set is an error even if instance credentials are allowed, because the
/// operator meant to use another identity.
fn complete(provider: Provider, variables: &Variables, names: &[&'static str]) -> Result<Pairs, Error> {
    match names.iter().find(|name| variables.get(&[name]).is_none()) {
        Some(name) => Err(missing(provider, variables, Some(name))),
        None => Ok(present(variables, names)),
    }
}

fn missing(provider: Provider, variables: &Variables, absent: Option<&str>) -> Error {
    let (provider, usual) = match provider {
        Provider::S3 => ("S3", "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
        Provider::Google => (
            "Google Cloud Storage",
            "Use a service account's JSON key as the credentials file, or set GOOGLE_APPLICATION_CREDENTIALS",
        ),
        Provider::Azure => (
            "Azure",
            "Set AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN or AZURE_STORAGE_CONNECTION_STRING",
        ),
    };
    Error::MissingCredentials {
        provider,
        origin: variables.origin.clone(),
        advice: match absent {
            Some(name) => format!("The credentials there are incomplete: set {name}"),
            None => format!("{usual}. To use the identity of this machine or pod, enable instance credentials"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::super::client;
    use super::*;
    use crate::Location;
    use crate::location::Target;

    const AZURE: &str = "az://container?account=main";

    /// Resolves the settings and builds a client, which sends no request.
    fn resolve(url: &str, text: &str, allow_instance: bool) -> Result<Settings, Error> {
        let Target::Bucket(address) = url.parse::<Location>()?.target else {
            panic!("{url} is not a bucket");
        };
        let variables = Variables::parse(Path::new("credentials"), text, None)?;
        let settings = Settings::resolve(&address, &variables, allow_instance)?;
        let client = format!("{:?}", client::build(&address, &settings)?);
        // Google's instance credentials depend on whether this machine has a gcloud login.
        let uses_metadata = [
            "InstanceCredentialProvider",
            "TaskCredentialProvider",
            "ImdsManagedIdentityProvider",
        ]
        .iter()
        .any(|provider| client.contains(provider));
        if address.provider != Provider::Google || !allow_instance {
            assert_eq!(uses_metadata, matches!(settings.credentials, Credentials::Instance(_)));
        }
        Ok(settings)
    }

    #[test]
    fn instance_credentials_require_the_option() {
        for (url, text) in [
            ("s3://bucket", ""),
            ("s3://bucket", "AWS_ACCESS_KEY_ID=\nAWS_SECRET_ACCESS_KEY=''"),
            ("s3://bucket", "AWS_SESSION_TOKEN=a\nAWS_ROLE_ARN=b"),
            ("s3://bucket", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/a"),
            ("gs://bucket", "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b"),
            (AZURE, "AZURE_CLIENT_ID=a\nAZURE_TENANT_ID=b"),
            (AZURE, "AZURE_STORAGE_CONNECTION_STRING=AccountName=a;AccountKey="),
        ] {
            let denied = resolve(url, text, false);
            assert!(matches!(denied, Err(Error::MissingCredentials { .. })), "{text}");
            let allowed = resolve(url, text, true).unwrap();
            assert!(matches!(allowed.credentials, Credentials::Instance(_)), "{text}");
        }
    }

    #[test]
    fn partial_credentials_never_fall_back() {
        for (url, text) in [
            ("s3://bucket", "AWS_ACCESS_KEY_ID=a"),
            ("s3://bucket", "AWS_SECRET_ACCESS_KEY=a"),
            (AZURE, "AZURE_CLIENT_SECRET=a\nAZURE_CLIENT_ID=b"),
        ] {
            for allow_instance in [false, true] {
                let result = resolve(url, text, allow_instance);
                assert!(matches!(result, Err(Error::MissingCredentials { .. })), "{text}");
            }
        }
    }

    #[test]
    fn complete_credentials_bypass_metadata_services() {
        let google = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
        for (url, text) in [
            (
                "s3://b",
                "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\nAWS_SESSION_TOKEN=c",
            ),
            ("gs://b", google),
            (AZURE, "AZURE_STORAGE_KEY=a2V5"),
            (AZURE, "AZURE_STORAGE_SAS_TOKEN=?sv=1&sig=a"),
            (AZURE, "AZURE_CLIENT_ID=a\nAZURE_CLIENT_SECRET=b\nAZURE_TENANT_ID=c"),
            (
                "az://c",
                "AZURE_STORAGE_CONNECTION_STRING=AccountName=a;AccountKey=a2V5cw==",
            ),
        ] {
            for allow_instance in [false, true] {
                let settings = resolve(url, text, allow_instance).unwrap();
                assert!(matches!(settings.credentials, Credentials::Explicit(_)), "{text}");
            }
        }
    }

    #[test]
    fn parameters_override_variables() {
        let text = "aws_access_key_id=a\naws_secret_access_key=b\nregion=one\nendpoint_url=http://127.0.0.1:1";
        let settings = resolve("s3://bucket?region=two", text, false).unwrap();
        assert_eq!(settings.scope.as_deref(), Some("two"));
        assert_eq!(settings.endpoint.as_deref(), Some("http://127.0.0.1:1"));
    }

    #[test]
    fn unusable_values_are_not_echoed() {
        let keys = "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n";
        for (url, text) in [
            ("s3://b", format!("{keys}AWS_SESSION_TOKEN=hunter2\u{1}")),
            ("s3://b", format!("{keys}AWS_REGION=hunter2 x")),
            ("s3://b", format!("{keys}AWS_ENDPOINT_URL=http://a:hunter2@127.0.0.1")),
            ("gs://b", r#"{"disable_oauth": "hunter2"}"#.to_owned()),
            ("az://c", "AZURE_STORAGE_KEY=hunter2".to_owned()),
            (AZURE, "AZURE_STORAGE_KEY=hunter2!".to_owned()),
        ] {
            let Err(Error::InvalidSetting(message)) = resolve(url, &text, false) else {
                panic!("{text} was not rejected as an invalid setting");
            };
            assert!(!message.contains("hunter2"), "{message}");
        }
    }
}
