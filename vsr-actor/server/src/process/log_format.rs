//! Formats each event as one line, with the actor whose handler has logged it.

use std::{
    error::Error,
    fmt::{self, Write},
};
use tracing::{
    Event,
    field::{Field, Visit},
};
use tracing_subscriber::{
    Registry,
    field::RecordFields,
    fmt::{
        FmtContext, FormatEvent, FormatFields,
        format::{DefaultVisitor, Format, Writer},
    },
};
use vsr_actor::actors::spans::write_running_handler;

pub(super) struct Lines(Format);

impl Lines {
    pub(super) fn new(has_colours: bool) -> Self {
        Self(Format::default().with_ansi(has_colours))
    }
}

impl FormatEvent<Registry, EscapedFields> for Lines {
    fn format_event(
        &self,
        context: &FmtContext<'_, Registry, EscapedFields>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = String::new();
        self.0.format_event(context, Writer::new(&mut line), event)?;

        writer.write_str(line.trim_end_matches('\n'))?;
        write_running_handler(&mut writer)?;
        writeln!(writer)
    }
}

/// Escapes control characters, so that a customer's text can neither forge a line nor command a terminal.
pub(super) struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = FieldsText(String::with_capacity(256));
        fields.record(&mut text);
        writer.write_str(&text.0)
    }
}

/// Writes what the default visitor would. Every attempt has a span, so its plain texts take a faster way.
struct FieldsText(String);

impl FieldsText {
    fn record_escaped(&mut self, record: impl FnOnce(&mut DefaultVisitor<'_>)) {
        let is_empty = self.0.is_empty();
        record(&mut DefaultVisitor::new(Writer::new(&mut Escaping(&mut self.0)), is_empty));
    }
}

impl Visit for FieldsText {
    fn record_str(&mut self, field: &Field, value: &str) {
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\');
        if !field.name().starts_with("vsr.") || !value.bytes().all(is_plain) {
            return self.record_escaped(|default| default.record_str(field, value));
        }

        let space = if self.0.is_empty() { "" } else { " " };
        self.0.extend([space, field.name(), "=\"", value, "\""]);
    }

    fn record_error(&mut self, field: &Field, value: &(dyn Error + 'static)) {
        self.record_escaped(|default| default.record_error(field, value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_escaped(|default| default.record_debug(field, value));
    }
}

struct Escaping<'a>(&'a mut String);

impl Write for Escaping<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            if character.is_control() {
                self.0.extend(character.escape_debug());
            } else {
                self.0.push(character);
            }
        }
        Ok(())
    }
}
