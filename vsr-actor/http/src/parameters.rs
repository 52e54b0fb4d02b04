//! The parameters of routes, and their values in a query string.

use crate::Problem;
use percent_encoding::percent_decode_str;
use vsr_actor::actors::KEY_BYTES_MAX;

/// A parameter of a route. Both the OpenAPI document and the checks come from it.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Parameter {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) description: &'static str,
}

/// All but a header are in the query string.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Key,
    Text,
    Texts,
    Flag,
    Number { min: usize, default: usize, max: usize },
    Header,
}

pub(crate) const KEY: Parameter = Parameter {
    name: "key",
    kind: Kind::Key,
    description: "The key of the actor or the workflow.",
};

pub(crate) const IDEMPOTENCY_KEY: Parameter = Parameter {
    name: "Idempotency-Key",
    kind: Kind::Header,
    description: "Up to 255 ASCII characters. A repeat with the same value is not handled again, and gets the first answer.",
};

pub(crate) const ACCESS_TOKEN: Parameter = Parameter {
    name: "access_token",
    kind: Kind::Text,
    description: "The bearer token, for a browser's EventSource, which cannot send headers.",
};

/// The decoded query string.
#[derive(Clone)]
pub(crate) struct Values(Vec<(&'static str, String)>);

impl Values {
    /// Refuses unknown names, because a misspelt filter would select everything.
    pub(crate) fn parse(query: &str, known: &[Parameter]) -> Result<Self, Problem> {
        let mut values = Self(Vec::new());

        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decoded(name)?;

            let parameter = query_parameter(&name, known)?;
            if parameter.kind != Kind::Texts && values.get(*parameter).is_some() {
                return Err(Problem::bad_request(format!(
                    "the parameter {name} is repeated: give it once"
                )));
            }
            values.0.push((parameter.name, decoded(value)?));
        }

        Ok(values)
    }

    pub(crate) fn all(&self, parameter: Parameter) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |(name, _)| *name == parameter.name)
            .map(|(_, value)| value.as_str())
    }

    pub(crate) fn get(&self, parameter: Parameter) -> Option<&str> {
        self.all(parameter).next()
    }

    pub(crate) fn key(&self) -> Result<String, Problem> {
        let key = self.get(KEY).filter(|key| (1..=KEY_BYTES_MAX).contains(&key.len()));
        let missing = || format!("add ?key= to the URL, with a key of 1 to {KEY_BYTES_MAX} bytes");
        key.map(String::from).ok_or_else(|| Problem::bad_request(missing()))
    }

    pub(crate) fn number(&self, parameter: Parameter) -> Result<usize, Problem> {
        let Parameter { name, kind: Kind::Number { min, default, max }, .. } = parameter else {
            unreachable!("{} is no number", parameter.name)
        };

        let number = self.get(parameter).map_or(Some(default), |text| text.parse().ok());
        let invalid =
            || Problem::bad_request(format!("{name} must be a whole number from {min} to {max}"));
        number.filter(|number| (min..=max).contains(number)).ok_or_else(invalid)
    }
}

fn query_parameter<'a>(name: &str, known: &'a [Parameter]) -> Result<&'a Parameter, Problem> {
    let in_query = || known.iter().filter(|parameter| parameter.kind != Kind::Header);
    if let Some(parameter) = in_query().find(|parameter| parameter.name == name) {
        return Ok(parameter);
    }

    let names = Vec::from_iter(in_query().map(|parameter| parameter.name)).join(", ");
    Err(Problem::bad_request(format!("there is no parameter {name:?}: this route has {names}")))
}

/// Refuses invalid UTF-8, because a lossy decoder would send different keys to one actor.
fn decoded(text: &str) -> Result<String, Problem> {
    let text = percent_decode_str(&text.replace('+', " ")).decode_utf8().map(String::from);
    text.map_err(|_| {
        Problem::bad_request("the query string is not UTF-8: encode its values as that")
    })
}
