//! The providers of buckets, and the advice that differs between them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Google,
    Azure,
}

impl Provider {
    pub(super) fn of_scheme(scheme: &str) -> Option<Self> {
        [Self::S3, Self::Google, Self::Azure].into_iter().find(|known| known.scheme() == scheme)
    }

    pub(super) fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Google => "gs",
            Self::Azure => "az",
        }
    }

    /// Returns where its credentials come from.
    pub(super) fn credentials(self) -> &'static str {
        match self {
            Self::S3 => "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the workload's IAM role",
            Self::Google => "GOOGLE_APPLICATION_CREDENTIALS, or the workload's service account",
            Self::Azure => {
                "AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, or the workload's managed identity"
            }
        }
    }

    /// Returns the permissions that a replica needs.
    pub(super) fn permissions(self) -> &'static str {
        match self {
            Self::S3 => "s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject",
            Self::Google => "the role Storage Object User",
            Self::Azure => "the role Storage Blob Data Contributor",
        }
    }

    /// Returns the settings that decide which server is asked.
    pub(super) fn endpoint(self) -> &'static str {
        match self {
            Self::S3 => "AWS_ENDPOINT_URL and AWS_REGION",
            Self::Google => "any `gcs_base_url` in the service account's key",
            Self::Azure => "AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_ENDPOINT",
        }
    }
}
