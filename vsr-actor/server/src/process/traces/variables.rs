//! Reads those standard variables of OpenTelemetry that its SDK leaves to the program.

/// A variable that is set and not empty.
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: String,
}

pub(super) fn variable(name: &str) -> Option<Variable> {
    let value = std::env::var_os(name)?.to_string_lossy().trim().to_owned();
    (!value.is_empty()).then(|| Variable { name: name.into(), value })
}

/// Returns the exporter's setting for traces, or else that for all signals.
pub(super) fn exporter_setting(name: &str) -> Option<Variable> {
    variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
        .or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
}

/// Without any variable, the server contacts no collector.
pub(super) fn ask_for_export() -> Result<bool, String> {
    if variable("OTEL_SDK_DISABLED").is_some_and(|set| set.value.eq_ignore_ascii_case("true")) {
        return Ok(false);
    }

    let Some(Variable { name, value }) = variable("OTEL_TRACES_EXPORTER") else {
        return Ok(exporter_setting("ENDPOINT").is_some());
    };
    if value.eq_ignore_ascii_case("none") {
        Ok(false)
    } else if value.split(',').any(|exporter| exporter.trim().eq_ignore_ascii_case("otlp")) {
        Ok(true)
    } else {
        Err(format!("{name} is {value:?}: set it to otlp or none"))
    }
}
