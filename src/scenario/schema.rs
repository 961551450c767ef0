//! The format as a JSON schema, for editors. `replab check` finds what a schema can't: wrong commands and conditions,
//! steps that can't succeed.

use serde_json::{Map, Value, json};

use super::fields::{ACTIONS, Field, FieldKind, GOAL_QUERY, LESSON, TableSchema};

/// Fields of a step, each with the other fields that it requires.
const NEEDS: [(&str, &[&str]); 4] = [
    ("ask", &["choices", "answer", "why"]),
    ("background", &["session"]),
    ("task", &["goal"]),
    ("done", &["you"]),
];

/// The schema of a lesson, in draft 7: taplo and other editors of TOML read no later one.
pub fn lesson_json_schema() -> Value {
    let mut schema = table_json_schema(&LESSON);
    schema["$schema"] = json!("http://json-schema.org/draft-07/schema#");
    schema["title"] = json!("A replab scenario");
    schema["description"] = json!("One TOML file, one lesson. See docs/reference/scenario-format.md.");
    schema
}

fn table_json_schema(shape: &TableSchema) -> Value {
    let properties: Map<String, Value> = shape
        .fields
        .iter()
        .map(|f| (f.name.to_owned(), field_json_schema(f)))
        .collect();

    let required: Vec<&str> = shape.fields.iter().filter(|f| f.required).map(|f| f.name).collect();
    let mut schema = json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    });
    if shape.field(ACTIONS[0]).is_some() {
        add_step_rules(&mut schema, shape);
    }
    schema
}

/// A step has one action, or none and belongs to the next step. Some fields go with some actions only.
fn add_step_rules(schema: &mut Value, shape: &TableSchema) {
    let each_required =
        |names: &[&str]| -> Vec<Value> { names.iter().map(|name| json!({ "required": [name] })).collect() };

    let mut exactly_one = each_required(&ACTIONS);
    exactly_one.push(json!({ "not": { "anyOf": each_required(&ACTIONS) } }));
    schema["oneOf"] = json!(exactly_one);

    for field in shape.fields.iter().filter(|field| !field.with.is_empty()) {
        schema["dependencies"][field.name]["anyOf"] = json!(each_required(field.with));
    }
    for (field, needs) in NEEDS {
        schema["dependencies"][field]["required"] = json!(needs);
    }
}

fn field_json_schema(field: &Field) -> Value {
    let mut schema = field_kind_json_schema(field.kind);
    schema["description"] = json!(field.help);
    schema
}

fn field_kind_json_schema(kind: FieldKind) -> Value {
    let scalar = json!({ "type": ["string", "number", "boolean"] });
    match kind {
        FieldKind::Text | FieldKind::Date => json!({ "type": "string" }),
        FieldKind::Time => json!({ "type": "string", "examples": ["5s", "250ms", "1m 30s"] }),
        FieldKind::Texts => json!({ "anyOf": [{ "type": "string" }, field_kind_json_schema(FieldKind::List)] }),
        FieldKind::List => json!({ "type": "array", "items": { "type": "string" }, "minItems": 1 }),
        FieldKind::Integer(from, to) => json!({ "type": "integer", "minimum": from, "maximum": to }),
        FieldKind::Integers(from, to) => {
            let one = field_kind_json_schema(FieldKind::Integer(from, to));
            json!({ "anyOf": [one, { "type": "array", "items": one, "minItems": 1 }] })
        }
        FieldKind::Flag => json!({ "type": "boolean" }),
        FieldKind::Scalar => scalar,
        FieldKind::Word(words) => json!({ "type": "string", "enum": words }),
        FieldKind::Rate => {
            json!({ "anyOf": [{ "const": "max" }, field_kind_json_schema(FieldKind::Integer(1, 1_000_000))] })
        }
        FieldKind::Rows => json!({ "type": "array", "items": { "type": "array", "items": scalar } }),
        FieldKind::Scalars => json!({ "type": "object", "additionalProperties": scalar }),
        FieldKind::Goals => {
            let one = json!({ "anyOf": [{ "type": "string" }, table_json_schema(&GOAL_QUERY)] });
            json!({ "anyOf": [one, { "type": "array", "items": one, "minItems": 1 }] })
        }
        FieldKind::Table(shape) => table_json_schema(shape),
        FieldKind::Tables(shape) => json!({ "type": "array", "items": table_json_schema(shape) }),
    }
}
