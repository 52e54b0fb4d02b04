//! Lua 5.1 scripts for `EVAL`, run in a sandbox on a [`Draft`].
//!
//! Compiling or running a script can take long, so the server calls this module only on its script threads.

mod budget;
mod convert;
mod pattern;
mod sandbox;

use super::{
    ErrorText,
    draft::{Draft, Stop},
};
use crate::resp::Writer;
pub(crate) use budget::Budget;
use bytes::Bytes;
use mlua::{Function, Lua, LuaOptions, StdLib, chunk::ChunkMode};
use sandbox::Sandbox;

/// The longest source. The compiler cannot be interrupted and is quadratic for some sources, so this also
/// bounds compile time.
const SOURCE_BYTES_MAX: usize = 16 << 10;

/// The source of a script.
#[derive(Debug)]
pub(crate) struct Script(Box<[u8]>);

impl Script {
    /// Copies the source, so that a cached script does not keep its request in memory.
    pub(crate) fn new(source: &[u8]) -> Result<Self, ErrorText> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(compile_error(&format!(
                "line 1: the source has more than {SOURCE_BYTES_MAX} bytes"
            )));
        }
        Ok(Self(source.into()))
    }

    /// Returns the syntax error of the script, if it has one.
    pub(crate) fn check(&self) -> Result<(), ErrorText> {
        let lua = Lua::new_with(StdLib::NONE, LuaOptions::new());
        lua.and_then(|lua| self.compile(&lua).map(drop)).map_err(|error| match error {
            mlua::Error::SyntaxError { message, .. } => {
                match message.strip_prefix("user_script:") {
                    Some(rest) => compile_error(&format!("line {rest}")),
                    None => compile_error(&message),
                }
            }
            other => compile_error(&other.to_string()),
        })
    }

    fn compile(&self, lua: &Lua) -> mlua::Result<Function> {
        // Lua does not verify bytecode, and crafted bytecode can write to any address.
        lua.load(&*self.0).set_name("@user_script").set_mode(ChunkMode::Text).into_function()
    }
}

fn compile_error(cause: &str) -> ErrorText {
    format!("ERR Error compiling script: {cause}. A script must be Lua 5.1 source code").into()
}

/// Runs the scripts of one attempt at a command or transaction. The Lua state is created for the first script
/// and is never shared with another client.
pub(crate) struct Interpreter {
    budget: Budget,
    sandbox: Option<Sandbox>,
}

impl Interpreter {
    pub(crate) fn new(budget: Budget) -> Self {
        Self { budget, sandbox: None }
    }

    /// Runs a script and writes its reply. After an error, the interpreter and what it wrote must be
    /// discarded.
    pub(crate) fn run(
        &mut self,
        script: &Script,
        arguments: (&[Bytes], &[Bytes]),
        draft: &mut Draft<'_>,
        writer: &mut Writer<'_>,
    ) -> Result<(), Stop> {
        let sandbox = match &mut self.sandbox {
            Some(sandbox) => sandbox,
            none => none.insert(Sandbox::new(self.budget)?),
        };
        sandbox.run(script, arguments, draft, writer)
    }

    /// Returns what is left for the next attempt.
    pub(crate) fn into_budget(self) -> Budget {
        self.sandbox.map_or(self.budget, |sandbox| sandbox.budget())
    }
}

/// The keys and the other arguments of `EVAL` and `EVALSHA`.
pub(crate) fn arguments(words: &[Bytes]) -> Result<(&[Bytes], &[Bytes]), ErrorText> {
    let count = super::keys::integer(&words[2])?;
    let count = usize::try_from(count).map_err(|_| "ERR Number of keys can't be negative")?;
    words[3..]
        .split_at_checked(count)
        .ok_or_else(|| "ERR Number of keys can't be greater than number of args".into())
}

#[cfg(test)]
mod tests;
