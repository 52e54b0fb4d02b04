//! The client of one of the providers.

use super::{
    failure::Failure,
    http::{Listing, StartFrom},
    location::Location,
    provider::Provider,
    settings,
    variables::{Environment, Form, check_untrimmed},
};
use object_store::{
    ObjectStore,
    aws::AmazonS3,
    azure::MicrosoftAzure,
    gcp::GoogleCloudStorage,
    list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore},
};
use vsr_actor::archive::PAGE_OBJECTS;

pub(super) enum Client {
    S3(AmazonS3),
    Google(GoogleCloudStorage),
    Azure { container: MicrosoftAzure, account: String },
}

impl Client {
    pub(super) fn new(location: &Location, environment: Environment<'_>) -> Result<Self, String> {
        // The TLS library would ignore a file that it cannot read, and trust no certificate.
        check_untrimmed(environment, "SSL_CERT_FILE", Form::File)?;

        let bucket = &location.bucket;
        match location.provider {
            Provider::S3 => settings::s3(bucket, environment).map(Self::S3),
            Provider::Google => settings::google(bucket, environment).map(Self::Google),
            Provider::Azure => settings::azure(bucket, environment)
                .map(|(container, account)| Self::Azure { container, account }),
        }
    }

    pub(super) fn objects(&self) -> &dyn ObjectStore {
        match self {
            Self::S3(bucket) => bucket,
            Self::Google(bucket) => bucket,
            Self::Azure { container, .. } => container,
        }
    }

    /// Fills the cache of credentials, so that a failure of the identity service is not blamed on the bucket.
    pub(super) async fn obtain_credentials(&self) -> Result<(), Failure> {
        let obtained = match self {
            Self::S3(bucket) => bucket.credentials().get_credential().await.map(drop),
            Self::Google(bucket) => bucket.credentials().get_credential().await.map(drop),
            Self::Azure { container, .. } => {
                container.credentials().get_credential().await.map(drop)
            }
        };
        obtained.map_err(|error| Failure::NoCredentials(Box::new(error.into())))
    }

    /// Lists the objects that begin with `prefix`, from about the whole name `offset`.
    pub(super) async fn first_page(
        &self,
        prefix: &str,
        offset: Option<String>,
    ) -> Result<PaginatedListResult, Failure> {
        let mut options = PaginatedListOptions::default();

        match (self, offset) {
            (Self::Azure { container, account }, Some(name)) => {
                let credential = container.credentials().get_credential().await?;
                options.extensions.insert(StartFrom { name, account: account.clone(), credential });
            }
            (_, offset) => options.offset = offset,
        }
        self.page(prefix, options).await
    }

    pub(super) async fn next_page(
        &self,
        prefix: &str,
        token: String,
    ) -> Result<PaginatedListResult, Failure> {
        let options = PaginatedListOptions { page_token: Some(token), ..Default::default() };
        self.page(prefix, options).await
    }

    async fn page(
        &self,
        prefix: &str,
        mut options: PaginatedListOptions,
    ) -> Result<PaginatedListResult, Failure> {
        options.max_keys = Some(PAGE_OBJECTS);
        options.extensions.insert(Listing);

        let bucket: &dyn PaginatedListStore = match self {
            Self::S3(bucket) => bucket,
            Self::Google(bucket) => bucket,
            Self::Azure { container, .. } => container,
        };
        Ok(bucket.list_paginated(Some(prefix), options).await?)
    }
}
