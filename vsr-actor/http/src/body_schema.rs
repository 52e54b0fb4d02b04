//! The schema against which bodies are checked.
//!
//! schemars drops the bound of a field whose type it only refers to. If it inlines that type, the field's bound replaces the
//! type's own. So this schema combines both forms.

use schemars::{JsonSchema, generate::SchemaSettings};
use serde_json::{Value, json};

const BOUNDS: [&str; 6] = ["minimum", "maximum", "minLength", "maxLength", "minItems", "maxItems"];

pub(crate) fn of<B: JsonSchema>() -> Value {
    let [mut inlined, referring] = [true, false].map(|inlines| {
        let settings =
            SchemaSettings::default().with(|settings| settings.inline_subschemas = inlines);
        settings.into_generator().into_root_schema_for::<B>().to_value()
    });
    restore_bounds(&mut inlined, &referring, &referring);
    inlined
}

/// Walks through both forms of one part.
fn restore_bounds(inlined: &mut Value, referring: &Value, root: &Value) {
    match inlined {
        Value::Array(parts) => {
            for (index, part) in parts.iter_mut().enumerate() {
                restore_bounds(part, &referring[index], root);
            }
        }
        Value::Object(parts) if !parts.contains_key("$ref") => {
            // An inlined `Option` needs no variants.
            let referring = referring
                .pointer("/anyOf/0")
                .filter(|_| !parts.contains_key("anyOf"))
                .unwrap_or(referring);
            let target =
                referring["$ref"].as_str().and_then(|path| root.pointer(path.strip_prefix('#')?));
            if let Some(target) = target {
                add_bounds(inlined, target);
                return restore_bounds(inlined, target, root);
            }

            for (name, part) in parts {
                restore_bounds(part, &referring[name], root);
            }
        }
        _ => {}
    }
}

fn add_bounds(schema: &mut Value, of_type: &Value) {
    for name in BOUNDS {
        if let Some(bound) = of_type.get(name).filter(|bound| **bound != schema[name]) {
            let mut parts = schema["allOf"].as_array().cloned().unwrap_or_default();
            parts.push(json!({ name: bound }));
            schema["allOf"] = parts.into();
        }
    }
}
