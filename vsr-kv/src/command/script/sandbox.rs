//! A Lua state with limits. `sandbox.lua` builds the globals that scripts see; this file has the functions
//! that it needs from Rust.
//!
//! An error that such a function returns always ends the script. Errors that a script may catch are returned
//! as values.

use super::{
    Script,
    budget::{Budget, BudgetMeter},
    convert,
    pattern::{self, Capture},
};
use crate::command::{
    Handler, Local, NONE,
    draft::{Draft, Stop},
    find,
};
use crate::resp::Writer;
use bytes::Bytes;
use mlua::{
    FromLuaMulti, Function, HookTriggers, IntoLua, IntoLuaMulti, Lua, LuaOptions, LuaString,
    MultiValue, StdLib, Table, Value, VmState, chunk::ChunkMode,
};
use std::{
    cell::Cell,
    hash::{BuildHasher, RandomState},
    rc::Rc,
    sync::OnceLock,
};

type Result<T, E = mlua::Error> = std::result::Result<T, E>;

/// The Lua heap, including garbage that has not been collected yet.
const MEMORY_BYTES_MAX: usize = 32 << 20;
/// With more than this left by earlier scripts of a transaction, garbage is collected before the next one.
const GARBAGE_BYTES_MAX: usize = 1 << 20;

pub(super) struct Sandbox {
    meter: Rc<BudgetMeter>,
    /// `run` of `sandbox.lua`.
    run: Function,
    /// Lua's own `string.format`.
    format: Function,
    /// The bytes left for replies. All scripts of a transaction share them, because `EXEC` has one reply.
    reply_room: Cell<usize>,
    lua: Lua,
}

impl Sandbox {
    pub(super) fn new(budget: Budget) -> Result<Self, Stop> {
        Self::build(budget).map_err(|error| internal(&error))
    }

    fn build(budget: Budget) -> Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        let format = lua.globals().get::<Table>("string")?.get("format")?;
        let library = library(&lua)?;
        let meter = Rc::new(BudgetMeter::new(budget));
        let run = library.call((
            MEMORY_BYTES_MAX,
            // NaN must not become a cost of zero.
            metered(&lua, &meter, |_, meter, cost: f64| {
                meter.spend(cost.min(u64::MAX as f64) as u64)
            })?,
            metered(&lua, &meter, |_, meter, ()| Err::<(), _>(out_of_memory(meter)))?,
            metered(&lua, &meter, search)?,
            metered(&lua, &meter, search_plain)?,
            metered(&lua, &meter, sorted)?,
            metered(&lua, &meter, sha1)?,
        ))?;
        lua.set_memory_limit(MEMORY_BYTES_MAX)?;
        // After every instruction, because a single one can compare, copy or parse megabytes.
        let (triggers, hooked) = (HookTriggers::new().every_nth_instruction(1), meter.clone());
        lua.set_global_hook(triggers, move |_, _| hooked.spend(1).map(|()| VmState::Continue))?;
        Ok(Self { meter, run, format, reply_room: Cell::new(convert::REPLY_BYTES_MAX), lua })
    }

    pub(super) fn budget(&self) -> Budget {
        self.meter.budget()
    }

    pub(super) fn run(
        &self,
        script: &Script,
        arguments: (&[Bytes], &[Bytes]),
        draft: &mut Draft<'_>,
        writer: &mut Writer<'_>,
    ) -> Result<(), Stop> {
        self.try_run(script, arguments, draft, writer).map_err(|error| {
            if matches!(error, mlua::Error::MemoryError(_)) {
                out_of_memory(&self.meter);
            }
            self.meter.take_reason().unwrap_or_else(|| internal(&error))
        })
    }

    fn try_run(
        &self,
        script: &Script,
        (keys, arguments): (&[Bytes], &[Bytes]),
        draft: &mut Draft<'_>,
        writer: &mut Writer<'_>,
    ) -> Result<()> {
        let Self { lua, meter, .. } = self;
        if lua.used_memory() > GARBAGE_BYTES_MAX {
            lua.gc_collect()?;
        }
        let function = script.compile(lua)?;
        let keys = convert::list(lua, keys.iter().map(Some), meter)?;
        let arguments = convert::list(lua, arguments.iter().map(Some), meter)?;
        let seed = RandomState::new().hash_one(()) as u32;
        let changes_before = draft.change_count();
        let (result, unsupported): (Value, Option<LuaString>) = lua.scope(|scope| {
            let command = scope
                .create_function_mut(|_, (count, values)| self.command(count, &values, draft))?;
            self.run.call((function, keys, arguments, command, seed))
        })?;
        // Such a script may be correct for Redis, so its author does not expect it to stop halfway.
        if let Some(text) = unsupported.filter(|_| draft.change_count() > changes_before) {
            let text = crate::command::readable(&text.as_bytes(), 1024);
            return Err(meter
                .stop(Stop::Refused(format!("{}; nothing was executed", text.trim_end()).into())));
        }
        self.reply_room.set(convert::write_reply(&result, self.reply_room.get(), writer, meter)?);
        Ok(())
    }

    /// Executes a command for `redis.call`. Returns the reply, whether it is an error, and whether the
    /// command is unsupported.
    fn command(
        &self,
        count: usize,
        values: &Table,
        draft: &mut Draft<'_>,
    ) -> Result<(Value, bool, bool)> {
        let Self { lua, meter, format, .. } = self;
        let failed =
            |text: &str, unsupported| Ok((convert::tagged(lua, "err", text)?, true, unsupported));
        let Some(words) = convert::words(values, count, format, meter)? else {
            return failed(
                "ERR Lua redis lib command arguments must be strings or integers",
                false,
            );
        };
        let Some(name) = words.first() else {
            return failed(
                "ERR Please specify at least one argument for this redis lib call",
                false,
            );
        };
        match draft.command(&words) {
            Ok(reply) => Ok((convert::from_reply(lua, &reply, meter)?, false, false)),
            Err(Stop::Failed(text)) => failed(&text, !is_supported(name)),
            Err(stop) => Err(meter.stop(stop)),
        }
    }
}

/// Loads `sandbox.lua`, which is compiled once per process.
fn library(lua: &Lua) -> Result<Function> {
    static BYTECODE: OnceLock<Vec<u8>> = OnceLock::new();
    if let Some(bytecode) = BYTECODE.get() {
        return lua
            .load(&bytecode[..])
            .set_name("@sandbox")
            .set_mode(ChunkMode::Binary)
            .into_function();
    }
    let library = lua.load(include_str!("sandbox.lua")).set_name("@sandbox").into_function()?;
    BYTECODE.get_or_init(|| library.dump(false));
    Ok(library)
}

fn metered<A: FromLuaMulti, R: IntoLuaMulti>(
    lua: &Lua,
    meter: &Rc<BudgetMeter>,
    function: impl Fn(&Lua, &BudgetMeter, A) -> Result<R> + 'static,
) -> Result<Function> {
    let meter = meter.clone();
    lua.create_function(move |lua, arguments| function(lua, &meter, arguments))
}

fn out_of_memory(meter: &BudgetMeter) -> mlua::Error {
    meter.exceed(&format!("{MEMORY_BYTES_MAX} bytes of memory"))
}

fn internal(error: &mlua::Error) -> Stop {
    Stop::Refused(format!("ERR the Lua interpreter failed: {error}; nothing was executed").into())
}

/// Scripts may call `TIME` and the commands that name their keys.
fn is_supported(name: &[u8]) -> bool {
    find(name).is_some_and(|row| match row.run {
        Handler::Store(_) | Handler::Composed(_) => row.keys != NONE,
        Handler::Local(local) => local == Local::Time,
        Handler::Transaction(_) | Handler::Control(_) | Handler::Order(_) | Handler::Script(_) => {
            false
        }
    })
}

/// Searches after the first `skip` bytes. Returns what `string.find` does, or `false` and the error of a
/// malformed pattern.
fn search(
    lua: &Lua,
    meter: &BudgetMeter,
    (subject, pattern, skip, may_anchor): (LuaString, LuaString, usize, bool),
) -> Result<MultiValue> {
    let (subject, pattern) = (subject.as_bytes(), pattern.as_bytes());
    let (pattern, last_start) = match pattern.strip_prefix(b"^") {
        Some(rest) if may_anchor => (rest, skip.min(subject.len())),
        _ => (&pattern[..], subject.len()),
    };
    let found = match pattern::search(&subject, pattern, skip..last_start + 1, meter) {
        Ok(Some(found)) => found,
        Ok(None) => return Value::Nil.into_lua_multi(lua),
        Err(pattern::Error::Pattern(text)) => return (false, text).into_lua_multi(lua),
        Err(pattern::Error::Stopped(error)) => return Err(error),
    };
    let mut values = (found.range.start + 1, found.range.end).into_lua_multi(lua)?;
    for capture in found.captures {
        meter.spend(1)?;
        values.push_back(match capture {
            Capture::Text(range) => Value::String(lua.create_string(&subject[range])?),
            Capture::Position(at) => (at + 1).into_lua(lua)?,
            Capture::Open(_) => return (false, "unfinished capture").into_lua_multi(lua),
        });
    }
    Ok(values)
}

/// Returns the position of `needle` after the first `skip` bytes. Lua's own search is quadratic.
fn search_plain(
    _: &Lua,
    _: &BudgetMeter,
    (subject, needle, skip): (LuaString, LuaString, usize),
) -> Result<Option<usize>> {
    let subject = subject.as_bytes();
    let found = subject.get(skip..).and_then(|rest| memchr::memmem::find(rest, &needle.as_bytes()));
    Ok(found.map(|at| skip + at + 1))
}

/// Returns a sorted copy of a list of distinct strings.
fn sorted(lua: &Lua, meter: &BudgetMeter, list: Table) -> Result<Table> {
    let mut names = Vec::new();
    for name in list.sequence_values::<LuaString>() {
        meter.spend(1)?;
        names.push(Bytes::copy_from_slice(&name?.as_bytes()));
    }
    names.sort_unstable();
    convert::list(lua, names.iter().map(Some), meter)
}

fn sha1(_: &Lua, meter: &BudgetMeter, text: LuaString) -> Result<String> {
    let mut hasher = sha1_smol::Sha1::new();
    for chunk in text.as_bytes().chunks(4096) {
        meter.spend(chunk.len() as u64 / 64)?;
        hasher.update(chunk);
    }
    Ok(hasher.digest().to_string())
}
