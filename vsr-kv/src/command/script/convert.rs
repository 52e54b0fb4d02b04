//! Conversions between Lua values and the arguments and replies of commands.

use super::budget::BudgetMeter;
use crate::resp::Writer;
use crate::store::Reply;
use bytes::Bytes;
use mlua::{Function, Lua, Result, Table, Value};

/// The arguments of one `redis.call`. A script can pass one large string thousands of times.
const ARGUMENTS_BYTES_MAX: usize = 8 << 20;
/// The encoded replies of all scripts of a command or transaction.
pub(super) const REPLY_BYTES_MAX: usize = 4 << 20;
/// How deep the tables of a reply may be nested.
const REPLY_DEPTH_MAX: usize = 16;

/// Returns the first `count` values as the words of a command, or `None` if one is neither a string nor a
/// number.
pub(super) fn words(
    values: &Table,
    count: usize,
    format: &Function,
    meter: &BudgetMeter,
) -> Result<Option<Vec<Bytes>>> {
    let mut words = Vec::with_capacity(count);
    let mut bytes = 0;
    for index in 1..=count {
        let word: Bytes = match values.raw_get(index)? {
            Value::String(text) => text.as_bytes().to_vec().into(),
            Value::Integer(number) if number.unsigned_abs() < i64::MAX.cast_unsigned() => {
                number.to_string().into()
            }
            Value::Number(0.0) => "0".into(),
            Value::Number(number) if number.is_nan() => "nan".into(),
            // Lua's own 14 digits would lose precision.
            number @ (Value::Integer(_) | Value::Number(_)) => {
                format.call::<String>(("%.17g", number))?.into()
            }
            _ => return Ok(None),
        };
        bytes += word.len();
        if bytes > ARGUMENTS_BYTES_MAX {
            return Err(meter
                .exceed(&format!("{ARGUMENTS_BYTES_MAX} bytes for the arguments of a command")));
        }
        meter.spend(1)?;
        words.push(word);
    }
    Ok(Some(words))
}

/// Creates a table of strings, with `false` for a missing one.
pub(super) fn list<'a>(
    lua: &Lua,
    items: impl ExactSizeIterator<Item = Option<&'a Bytes>>,
    meter: &BudgetMeter,
) -> Result<Table> {
    let table = lua.create_table_with_capacity(items.len(), 0)?;
    for (index, item) in (1..).zip(items) {
        // Lua interns every string, which takes quadratic time for strings with the same hash.
        meter.spend(0)?;
        match item {
            Some(bytes) => table.raw_set(index, lua.create_string(bytes)?)?,
            None => table.raw_set(index, false)?,
        }
    }
    Ok(table)
}

/// Creates a table with one field: `ok` for a status, `err` for an error.
pub(super) fn tagged(lua: &Lua, field: &str, text: &str) -> Result<Value> {
    lua.create_table_from([(field, text)]).map(Value::Table)
}

/// Converts the reply of a command for the script that called it.
pub(super) fn from_reply(lua: &Lua, reply: &Reply, meter: &BudgetMeter) -> Result<Value> {
    match reply {
        Reply::Ok => tagged(lua, "ok", "OK"),
        Reply::Int(number) => Ok(Value::Number(*number as f64)),
        Reply::Bulk(bytes) => lua.create_string(bytes).map(Value::String),
        Reply::Array(values) => {
            list(lua, values.iter().map(Option::as_ref), meter).map(Value::Table)
        }
        Reply::Type(kind) => tagged(lua, "ok", kind.name()),
        Reply::Error(error) => tagged(lua, "err", &error.to_string()),
        // The last three are replies to commands that a script cannot call.
        Reply::Nil | Reply::Scanned { .. } | Reply::Many(_) | Reply::Aborted => {
            Ok(Value::Boolean(false))
        }
    }
}

/// Writes the result of a script as its reply: numbers are truncated, and a table ends at its first nil. No
/// metamethod is called. The reply may take `room` bytes, and the bytes that it leaves are returned.
pub(super) fn write_reply(
    value: &Value,
    room: usize,
    writer: &mut Writer<'_>,
    meter: &BudgetMeter,
) -> Result<usize> {
    let end = writer.position() + room;
    ReplyWriter { writer, meter, end }.write(value, REPLY_DEPTH_MAX)?;
    Ok(end - writer.position())
}

struct ReplyWriter<'a, 'b> {
    writer: &'a mut Writer<'b>,
    meter: &'a BudgetMeter,
    /// The position that the writer must not pass.
    end: usize,
}

impl ReplyWriter<'_, '_> {
    /// Stops the script unless the reply so far and `bytes` more fit, or if its time is up.
    fn check_room(&self, bytes: usize) -> Result<()> {
        if self.writer.position() + bytes > self.end {
            return Err(self.meter.exceed(&format!("{REPLY_BYTES_MAX} bytes for its reply")));
        }
        self.meter.spend(0)
    }

    fn write(&mut self, value: &Value, levels_left: usize) -> Result<()> {
        match value {
            Value::Boolean(true) => self.writer.int(1),
            Value::Integer(number) => self.writer.int(*number),
            Value::Number(number) => self.writer.int(*number as i64),
            Value::String(text) => {
                let text = text.as_bytes();
                self.check_room(text.len())?;
                self.writer.bulk(&text);
            }
            Value::Table(_) if levels_left == 0 => {
                let text = format!(
                    "ERR reached lua stack limit of {REPLY_DEPTH_MAX} nested tables in a reply"
                );
                self.writer.error(&text);
            }
            Value::Table(table) => self.table(table, levels_left - 1)?,
            _ => self.writer.null(),
        }
        self.check_room(0)
    }

    fn table(&mut self, table: &Table, levels_left: usize) -> Result<()> {
        if let Some(text) = self.field(table, "err")? {
            self.writer.error(&text);
        } else if let Some(text) = self.field(table, "ok")? {
            self.writer.simple(&text);
        } else {
            let mut length = 0;
            while !table.raw_get::<Value>(length + 1)?.is_nil() {
                length += 1;
                self.check_room(length)?;
            }
            self.writer.array(length);
            for index in 1..=length {
                self.write(&table.raw_get(index)?, levels_left)?;
            }
        }
        Ok(())
    }

    fn field(&self, table: &Table, name: &str) -> Result<Option<String>> {
        let Value::String(text) = table.raw_get(name)? else { return Ok(None) };
        let text = text.to_string_lossy();
        self.check_room(text.len())?;
        Ok(Some(text))
    }
}
