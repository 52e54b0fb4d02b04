//! The arguments of `actors find` and `actors query`, which are also their requests.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Search {
    /// The name of an actor type.
    #[arg(value_name = "TYPE")]
    pub(crate) type_name: String,
    /// The name of one of its indexes.
    pub(crate) index: String,
    /// The values of the first parts of the index's key. The flags apply to the next part.
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) equals: Vec<String>,
    /// The lowest value. A time is written as 2027-01-31T12:00:00Z.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) from: Option<String>,
    /// All values are lower than this.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) below: Option<String>,
    /// The start of a text.
    #[arg(long, value_name = "TEXT")]
    pub(crate) prefix: Option<String>,
    /// Also prints each actor's answer to this query.
    #[arg(long, value_name = "NAME")]
    pub(crate) query: Option<String>,
    /// The argument of the query, if it has one.
    #[arg(long, value_name = "JSON", requires = "query", allow_negative_numbers = true)]
    pub(crate) argument: Option<String>,
    /// Stops after this many rows.
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<usize>,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub(crate) json: bool,
    #[arg(skip)]
    pub(crate) after: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, clap::Args)]
#[serde(deny_unknown_fields)]
pub(crate) struct Question {
    /// The name of the actor's type.
    #[arg(value_name = "TYPE")]
    pub(crate) type_name: String,
    /// The actor's key. Put -- before a key that starts with a hyphen.
    pub(crate) key: String,
    /// The name of the query.
    pub(crate) query: String,
    /// Its argument as JSON, if it has one.
    #[arg(allow_negative_numbers = true)]
    pub(crate) argument: Option<String>,
}
